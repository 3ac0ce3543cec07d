package etcddir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

// The directories of the v2 store.
const (
	v2Members = "/0/members"
	v2Removed = "/0/removed_members"
	v2Keys    = "/1"
)

// never is the expiration of a key without a TTL.
const never = math.MaxUint64

// v2Store is the part of etcd's v2 store that a conversion needs.
type v2Store struct {
	// members is the membership at the database's index.
	members *member.List
	// keys maps the path of each key that may exist at the end of the WAL to its latest possible
	// expiration. A change whose outcome is unknown counts as keeping the key.
	keys map[string]uint64
}

// readV2Store rebuilds the v2 store as etcd does at its start: from the newest usable snapshot
// file, and the entries that follow it.
func (s *source) readV2Store() (*v2Store, error) {
	v, from, snapshotErr := s.newestV2Store()
	if next := s.log.FirstMissing(from + 1); next <= s.last {
		return nil, cmp.Or(snapshotErr, fmt.Errorf("entry %d is in neither a snapshot file nor the WAL", next))
	}
	err := s.log.ForEach(from+1, func(entry *raftpb.Entry) error {
		index := entry.GetIndex()
		if r, isV2 := parseV2Request(entry.GetData()); isV2 && entry.GetType() == raftpb.EntryNormal {
			v.changeKeys(r, index, index <= max(s.index, s.log.HardState.GetCommit()))
		}
		if index > s.index {
			return nil
		}
		if err := v.changeMembers(entry, s.members); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		return nil
	})
	return v, err
}

// newestV2Store returns the store in the newest usable snapshot file and its index, or an empty
// store. The error is that of the newest file, if it was skipped.
func (s *source) newestV2Store() (v *v2Store, index uint64, skipped error) {
	for _, snapshot := range slices.Backward(s.log.Snapshots) {
		if snapshot.Index == 0 || snapshot.Index > s.log.LastSnapshot().Index {
			continue
		}
		err := snapshot.ReadStore(snapDirOf(s.dir), func(store io.Reader) (err error) {
			v, err = parseV2Store(store)
			return err
		})
		if err == nil {
			return v, snapshot.Index, skipped
		}
		skipped = cmp.Or(skipped, err)
	}
	return &v2Store{members: &member.List{}, keys: map[string]uint64{}}, 0, skipped
}

func parseV2Store(store io.Reader) (*v2Store, error) {
	rows, err := readV2Keys(store)
	if err != nil {
		return nil, fmt.Errorf("the v2 store in a snapshot file: %w", err)
	}
	v := &v2Store{keys: map[string]uint64{}}
	var members []member.Member
	var removed []uint64
	for key, node := range rows {
		var err error
		switch dir := path.Dir(key); {
		case strings.HasPrefix(key, v2Keys+"/"):
			if v.keys[key] = never; !node.expireTime.IsZero() {
				v.keys[key] = uint64(node.expireTime.UnixNano())
			}
		case dir == v2Removed:
			var id uint64
			id, err = member.ParseRowKey([]byte(path.Base(key)))
			removed = append(removed, id)
		case path.Dir(dir) == v2Members && path.Base(key) == "raftAttributes":
			var m member.Member
			m, err = member.ParseRow([]byte(path.Base(dir)), []byte(node.value))
			if published := rows[dir+"/attributes"]; published != nil && err == nil {
				err = json.Unmarshal([]byte(published.value), &m)
			}
			members = append(members, m)
		}
		if err != nil {
			return nil, fmt.Errorf("%q in the v2 store: %w", key, err)
		}
	}
	if len(members) == 0 {
		return nil, errors.New("the v2 store in a snapshot file has no members")
	}
	v.members = member.NewList(members, removed, member.Version{})
	return v, nil
}

// changeMembers applies an entry that the database contains. A change that is rejected here was
// rejected by etcd too. stored is the database's list, which shows whether etcd's limit on learners
// admitted one.
func (v *v2Store) changeMembers(entry *raftpb.Entry, stored *member.List) error {
	if entry.GetType() == raftpb.EntryNormal {
		request, _ := parseRequest(entry.GetData()) // only requests that follow the database must be known
		if set := request.GetClusterMemberAttrSet(); set != nil {
			attributes := set.GetMemberAttributes()
			if list, _, err := v.members.WithAttributes(set.GetMember_ID(), attributes.GetName(), attributes.GetClientUrls()); err == nil {
				v.members = list
			}
		}
		return nil
	}
	change, err := confChange(entry)
	if err != nil {
		return err
	}
	kind, described, err := member.Parse(change)
	if err != nil {
		return err
	}
	if _, listed := stored.Get(described.GetMemberId()); listed || stored.IsRemoved(described.GetMemberId()) {
		described.LearnersMax = math.MaxUint32
	}
	if list, _, err := v.members.Apply(kind, described); err == nil {
		v.members = list
	}
	return nil
}

// changeKeys applies the request at a log index.
func (v *v2Store) changeKeys(r v2Request, index uint64, committed bool) {
	if r.method == "SYNC" && committed {
		maps.DeleteFunc(v.keys, func(_ string, expirationNS uint64) bool { return expirationNS <= r.nowNS })
	}
	if r.method == "POST" { // etcd names the key by a counter of its own
		r.path = fmt.Sprintf("%s/(entry %d)", r.path, index)
	}
	if !strings.HasPrefix(r.path, v2Keys+"/") {
		return
	}
	known, exists := v.keys[r.path]
	needsKey := r.compares || r.prevExist != nil && *r.prevExist || r.refresh
	switch expirationNS := cmp.Or(r.expirationNS, never); {
	case r.method == "DELETE" && committed && !r.compares:
		if delete(v.keys, r.path); r.recursive {
			maps.DeleteFunc(v.keys, func(key string, _ uint64) bool { return strings.HasPrefix(key, r.path+"/") })
		}
	case r.method != "PUT" && r.method != "POST", !exists && (r.dir || needsKey):
	case committed && !r.compares && r.prevExist == nil:
		v.keys[r.path] = expirationNS
	default:
		v.keys[r.path] = max(known, expirationNS)
	}
}

// checkEmpty returns an error that names a key, if the store may have any.
func (v *v2Store) checkEmpty(dir string) error {
	if len(v.keys) == 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Keys(v.keys)))
	return refuse("%s has up to %d keys of etcd's v2 API, such as %q, and Holdfast has no v2 store: "+
		"copy them to v3 keys or delete them, or accept their loss with --discard-v2-keys", dir, len(v.keys), strings.TrimPrefix(first, v2Keys))
}
