package peers

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// history builds the side of a cluster from the events of its life. Each member's name is also its URL.
type history struct{ side }

// founded returns a cluster that started empty at a time. All its members have run, and it has keys.
func founded(at uint64, names string) history { return foundedWith("token", at, names) }

func foundedWith(token string, at uint64, names string) history {
	urls := map[string][]string{}
	for name := range strings.FieldsSeq(names) {
		urls[name] = []string{name}
	}
	members, _ := member.Initial(token, urls)
	for i := range members {
		members[i].ClientURLs = []string{"client"}
	}
	described := &peerv1.InspectResponse{
		ClusterId: member.ClusterID(members), Generation: at, Origin: peerv1.Origin_ORIGIN_EMPTY, Revision: 100,
	}
	return history{side{InspectResponse: described, members: members, changes: uint64(len(members)), token: "token"}}
}

func (h history) at(name string) *member.Member {
	return &h.members[slices.IndexFunc(h.members, func(m member.Member) bool { return m.PeerURLs[0] == name })]
}

// add adds members that have not started.
func (h history) add(names ...string) history {
	for _, name := range names {
		h.changes++
		h.members = append(h.members, member.Member{ID: h.changes, PeerURLs: []string{name}})
	}
	return h
}

// join adds members that have run.
func (h history) join(names ...string) history {
	h = h.add(names...)
	for _, name := range names {
		h.at(name).Name, h.at(name).ClientURLs = name, []string{"client"}
	}
	return h
}

func (h history) remove(names ...string) history {
	h.members = slices.DeleteFunc(h.members, func(m member.Member) bool { return slices.Contains(names, m.PeerURLs[0]) })
	h.changes += uint64(len(names))
	return h
}

func (h history) without(name string) history         { h.at(name).ClientURLs = nil; return h }
func (h history) named(url, name string) history      { h.at(url).Name = name; return h }
func (h history) revision(revision int64) history     { h.Revision = revision; return h }
func (h history) origin(origin peerv1.Origin) history { h.Origin = origin; return h }
func (h history) from(generation uint64) history      { h.Predecessor = &generation; return h }

// seenBy returns the side as one of its members reports it.
func (h history) seenBy(name string) side {
	h.MemberId = h.at(name).ID
	return h.side
}

const (
	restored = peerv1.Origin_ORIGIN_RESTORED
	forced   = peerv1.Origin_ORIGIN_FORCED
)

// In each history, b leads the cluster, and the process a runs in another generation.
func TestClaimed(t *testing.T) {
	grown := func() history { return founded(1, "a").join("b", "c") }
	shrunk := func(at uint64) history { return founded(at, "a b c").remove("b", "c") }
	type sides struct{ cluster, stray history }
	givesWay := map[string]sides{
		"wiped first member":            {grown(), founded(2, "a").revision(1)},
		"wiped, has taken writes":       {grown(), founded(2, "a").revision(500)},
		"wiped, neither has keys":       {grown().revision(1), founded(2, "a").revision(1)},
		"wiped, its clock is behind":    {founded(5, "a").join("b", "c"), founded(2, "a").revision(1)},
		"wiped, then added again":       {grown().remove("a").add("a"), founded(2, "a")},
		"wiped, replaced automatically": {grown().remove("a").join("a").without("a"), founded(2, "a")},
		"wiped for the second time":     {grown().remove("a").join("a"), founded(2, "a")},
		"wiped, cluster has shrunk":     {grown().remove("c"), founded(2, "a")},
		"wiped, cluster was forced":     {grown().remove("a", "c").origin(forced).join("a", "c"), founded(2, "a")},
		"wiped, cluster was restored":   {foundedWith("new", 1, "a b c").origin(restored), founded(2, "a")},
		"not restored with the others":  {founded(1, "a b c").origin(restored).without("a"), founded(2, "a")},
		"wiped, cluster began in etcd":  {founded(0, "a").origin(0).join("b", "c"), founded(2, "a")},
		"wiped, lists only itself":      {founded(1, "a b c"), founded(2, "a")},
		"all initial members wiped":     {founded(1, "a x y").join("b", "c", "d", "e"), founded(2, "a x y")},
	}
	keepsRunning := map[string]sides{
		"removed members return empty":     {founded(2, "a b c").without("a"), shrunk(1)},
		"the same, with a wrong clock":     {founded(1, "a b c").without("a"), shrunk(2)},
		"the same, without keys":           {founded(2, "a b c").without("a"), shrunk(1).revision(1)},
		"the same, a has run with them":    {founded(1, "a b c"), shrunk(2)},
		"the same, a is added to them":     {founded(1, "a b c").remove("a").add("a"), shrunk(2)},
		"the same, a has a new peer":       {founded(1, "a b c"), shrunk(2).join("d")},
		"the others were wiped, and grew":  {founded(2, "a b c").without("a").join("d"), founded(1, "a b c")},
		"that, with a wrong clock":         {founded(1, "a b c").without("a").join("d"), founded(2, "a b c")},
		"that, and a is added again":       {founded(2, "a b c").remove("a").join("d").add("a"), founded(1, "a b c")},
		"its volume is back":               {founded(2, "a").join("b", "c"), founded(1, "a")},
		"only a has ever had keys":         {grown().revision(1), founded(2, "a")},
		"wiped, and has grown":             {grown(), founded(2, "a").join("d")},
		"wiped, and has grown and shrunk":  {grown(), founded(2, "a").join("d").remove("d")},
		"wiped, but removed":               {grown().remove("a"), founded(2, "a")},
		"as many members":                  {founded(1, "a x y").remove("x", "y").join("b", "c"), founded(2, "a x y")},
		"forced":                           {grown(), founded(2, "a").origin(forced)},
		"restored":                         {grown(), founded(2, "a").origin(restored)},
		"begun by an earlier release":      {grown(), founded(2, "a").origin(0)},
		"has had no leader":                {grown(), founded(0, "a").revision(1)},
		"only listed in a new cluster":     {founded(1, "a b c").without("a"), founded(2, "a")},
		"cluster restored from a":          {founded(1, "a b c").origin(restored).from(2), founded(2, "a")},
		"cluster restored from other data": {founded(3, "a b c").origin(restored).from(2).without("a"), founded(1, "a")},
		"mistyped member add":              {founded(1, "b c").add("a"), founded(2, "a")},
		"another name":                     {grown(), founded(2, "a").named("a", "other")},
		"another token":                    {grown(), foundedWith("other", 2, "a")},
	}
	for name, c := range givesWay {
		cluster, stray := c.cluster.seenBy("b"), c.stray.seenBy("a")
		require.Equal(t, c.cluster.at("a").ID, claimed(cluster, stray), name)
		require.Zero(t, claimed(stray, cluster), name)
	}
	for name, c := range keepsRunning {
		cluster, stray := c.cluster.seenBy("b"), c.stray.seenBy("a")
		require.Zero(t, claimed(cluster, stray), name)
		require.Zero(t, claimed(stray, cluster), name)
	}

	// A leader of release 0.8 sends a claim in these histories, and the member must ignore it.
	for _, name := range []string{
		"removed members return empty", "the same, with a wrong clock", "the same, a has run with them",
		"the others were wiped, and grew", "its volume is back", "only a has ever had keys", "wiped, and has grown",
	} {
		c := keepsRunning[name]
		require.False(t, mayGiveWay(c.stray.seenBy("a"), c.cluster.InspectResponse), name)
	}
}

func TestBeganAgain(t *testing.T) {
	shrunk := func() history { return founded(1, "a b c").remove("b", "c") }
	empty := func() history { return founded(2, "a b c").without("a") }
	for name, c := range map[string]struct {
		own, theirs history
		want        bool
	}{
		"removed":               {empty(), shrunk(), true},
		"removed by force":      {empty(), shrunk().origin(forced), true},
		"not removed":           {empty(), founded(1, "a b c").remove("c"), false},
		"a has run with us":     {founded(2, "a b c"), shrunk(), false},
		"we have removed a too": {empty().remove("a"), shrunk(), false},
		"we have grown":         {empty().join("d"), shrunk(), false},
		"c was not removed":     {empty(), founded(1, "a b c").remove("b"), false},
		"we were restored":      {empty().origin(restored), shrunk(), false},
		"we have another token": {foundedWith("other", 2, "a b c").without("a"), shrunk(), false},
	} {
		own, theirs := c.own.seenBy("b"), c.theirs.seenBy("a")
		require.Equal(t, c.want, beganAgain(own, theirs), name)
		require.False(t, beganAgain(theirs, own), name)
	}
}
