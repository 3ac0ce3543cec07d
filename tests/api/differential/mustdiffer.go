package differential

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Exception describes a legitimate difference between the systems, or a request that is not sent,
// with the reason.
type Exception struct {
	// What lists response fields as Message.field, or describes a request.
	What   []string
	Reason string
	// Only the following fields implement an exception.
	blur    func(m protoreflect.Message, field protoreflect.FieldDescriptor) // reduces a field to the part that must match
	drawn   bool                                                             // server-chosen IDs; see drawnIDs
	allow   func(c *clocks, op Op, ours, etcds Outcome) bool                 // adjusts ours to match etcd's, or accepts both
	instead func(g *Generator, op Op) Op                                     // returns a substitute for op, or op
	watch   func(l *watchLog, r *pb.WatchResponse)                           // normalizes a watch response
}

// MustDiffer returns everything that the comparison ignores. A test mutates every field of every
// response and checks that all changes except these are detected.
func MustDiffer() []Exception {
	return []Exception{
		{
			What: []string{"ResponseHeader.cluster_id", "ResponseHeader.member_id", "ResponseHeader.raft_term"}, blur: presence,
			Reason: "each cluster generates its own; only their presence is compared",
		},
		{
			What: []string{
				"StatusResponse.version", "StatusResponse.dbSize", "StatusResponse.dbSizeInUse",
				"StatusResponse.raftIndex", "StatusResponse.raftTerm", "StatusResponse.raftAppliedIndex", "HashResponse.hash",
			}, blur: presence,
			Reason: "the programs, database files and logs differ; only the presence of these fields is compared",
		},
		{
			What: []string{"AuthenticateResponse.token"}, blur: presence,
			Reason: "tokens are random and have different formats; each system is sent its own",
		},
		{
			What: []string{"StatusResponse.errors"}, blur: oneSpace,
			Reason: "protobuf formats an alarm with one or two spaces, at random for each build",
		},
		{
			What: []string{"error texts of protobuf"}, allow: oneSpaceInError,
			Reason: "protobuf writes a normal or a non-breaking space after its prefix, at random for each build",
		},
		{
			What: []string{"LeaseLeasesResponse.leases", "LeaseTimeToLiveResponse.keys"}, blur: anyOrder,
			Reason: "etcd returns them in map order or in order of expiry",
		},
		{
			What: []string{
				"MemberListResponse.members", "MemberAddResponse.members", "MemberRemoveResponse.members", "MemberUpdateResponse.members",
				"MemberPromoteResponse.members",
			}, blur: anyOrder,
			Reason: "they are sorted by ID, and each system generates its own IDs",
		},
		{
			What: []string{"Member.peerURLs", "Member.clientURLs"}, blur: noOwnPort,
			Reason: "each system listens on its own ports",
		},
		{
			What: []string{
				"LeaseGrantResponse.ID", "LeaseKeepAliveResponse.ID", "LeaseTimeToLiveResponse.ID", "LeaseStatus.ID", "Member.ID", "StatusResponse.leader",
			}, drawn: true,
			Reason: "each system generates member IDs, and lease IDs if the grant has none; they are mapped between the systems",
		},
		{
			What: []string{"LeaseTimeToLiveResponse.TTL"}, allow: remainingTTL,
			Reason: "the systems are queried at different times; the TTLs may differ by 2 s plus the latency of lease calls, " +
				"and never exceed the granted TTL",
		},
		{
			What: []string{"LeaseKeepAliveResponse.header.revision"}, allow: revisionOfKeepAlive,
			Reason: "the owner answers from memory, with a revision that was current within the last 5 s and is never later than etcd's",
		},
		{
			What: []string{"the leases in a range with keys_only"}, allow: leasesOfKeysOnly,
			Reason: "etcd 3.7.5 omits them unless it sorts by value; Holdfast returns them, as etcd 3.6 does",
		},
		{
			What: []string{"LeaseRevoke of a lease of a second or two that has lived that long"}, allow: mayHaveExpired,
			Reason: "the lease may have expired in either system, so both answers are correct",
		},
		{
			What: []string{"HashKV at a revision at which was compacted"}, instead: noHashOfCompaction,
			Reason: "etcd's answer depends on whether its background compaction has finished, and on whether any key is left; " +
				"tests/operate/operator compares the hashes of finished compactions",
		},
		{
			What: []string{"RangeStream with a sort target and no order"}, instead: noUnorderedTarget,
			Reason: "etcd sorts each chunk separately and continues after its last key, which repeats or omits keys; " +
				"Holdfast returns the same as Range",
		},
		{
			What: []string{"Txn that deletes, and puts with ignore_value or ignore_lease"}, instead: noIgnoreBesideDelete,
			Reason: "etcd 3.7.5 panics when it applies such a put to a key that the Txn has deleted, and again on every start",
		},
		{
			What: []string{"Alarm of a type that there is not, raised"}, instead: noUnknownAlarm,
			Reason: "it crashes etcd 3.7.5",
		},
		{
			What: []string{"MemberAdd of a voter"}, instead: noVoter,
			Reason: "the new voter is never started, so the single member would lose its quorum",
		},
		{
			What: []string{"MemberAdd with URLs that only etcd takes"}, instead: noOddURLs,
			Reason: "no Holdfast member can have a URL with an invalid port or with user information",
		},
		{
			What: []string{"MemberUpdate to URLs that are bad, or taken"}, instead: noURLsOfOthers,
			Reason: "etcd accepts invalid URLs; it rejects URLs that are in use, but applies them when it replays its log after a restart",
		},
		{
			What: []string{"writes of two certain sizes"}, instead: noUncertainSize,
			Reason: "etcd also counts the proposal ID, which takes 8 to 10 bytes depending on the member ID",
		},
		{
			What: []string{"Downgrade that begins"}, instead: noDowngrade,
			Reason: "Holdfast is rolled back by restarting its members, so it returns Unimplemented",
		},
		{ // this check reads the fragment field, so it precedes the exception that clears it
			What: []string{"WatchResponse.header.revision"}, watch: anyNewerRevision,
			Reason: "it depends on the grouping of events; it is compared on creation, is never below an event's revision, " +
				"and covers no event that is still to come",
		},
		{
			What: []string{"WatchResponse.fragment"}, watch: func(_ *watchLog, r *pb.WatchResponse) { r.Fragment = false },
			Reason: "the number of events per response, the order between watches and the frequency of empty responses may differ; " +
				"each watch's events and their order must match",
		},
		{
			What: []string{"Event.prev_kv at or below the compact revision"}, watch: noCompactedPrev,
			Reason: "etcd can no longer read it, while Holdfast sends it unless the watch starts at the compact revision",
		},
		{
			What: []string{"WatchResponse.canceled, said again"}, watch: endOnce,
			Reason: "a client that cancels a watch that is already ending receives the cancellation once or twice",
		},
		{
			What: []string{"etcd's end"},
			Reason: "if a Txn deletes from a key to the end of the key space and puts the key again, compacting at that revision " +
				"loses the value in etcd 3.7.5, and the next read crashes it (\"range failed to find revision pair\"); " +
				"a read during a compaction sometimes did too; the test restarts with the next seed",
		},
	}
}

// fields returns the exceptions of one kind, keyed by field name.
func fields(kind func(Exception) bool) map[string]Exception {
	named := map[string]Exception{}
	for _, e := range MustDiffer() {
		if !kind(e) {
			continue
		}
		for _, name := range e.What {
			named[name] = e
		}
	}
	return named
}

// fieldName returns a field's name in the form that MustDiffer uses.
func fieldName(field protoreflect.FieldDescriptor) string {
	return string(field.Parent().Name()) + "." + string(field.Name())
}

// present replaces any non-zero value that each system chooses independently.
const present = 1

func presence(m protoreflect.Message, field protoreflect.FieldDescriptor) {
	switch field.Kind() { //nolint:exhaustive // MustDiffer lists no other kinds
	case protoreflect.StringKind:
		m.Set(field, protoreflect.ValueOfString("present"))
	case protoreflect.Int64Kind:
		m.Set(field, protoreflect.ValueOfInt64(present))
	case protoreflect.Uint64Kind:
		m.Set(field, protoreflect.ValueOfUint64(present))
	case protoreflect.Uint32Kind:
		m.Set(field, protoreflect.ValueOfUint32(present))
	}
}

func oneSpace(m protoreflect.Message, field protoreflect.FieldDescriptor) {
	list := m.Get(field).List()
	for i := range list.Len() {
		list.Set(i, protoreflect.ValueOfString(strings.Join(strings.Fields(list.Get(i).String()), " ")))
	}
}

func oneSpaceInError(_ *clocks, _ Op, ours, etcds Outcome) bool {
	plain := strings.NewReplacer("proto:\u00a0", "proto: ")
	return ours.Code == etcds.Code && ours.Text != "" && plain.Replace(ours.Text) == plain.Replace(etcds.Text)
}

// noOwnPort strips the port from a system's own URLs. The generator never produces such URLs.
func noOwnPort(m protoreflect.Message, field protoreflect.FieldDescriptor) {
	const own = "http://127.0.0.1:"
	list := m.Get(field).List()
	for i := range list.Len() {
		if strings.HasPrefix(list.Get(i).String(), own) {
			list.Set(i, protoreflect.ValueOfString(own))
		}
	}
}

func anyOrder(m protoreflect.Message, _ protoreflect.FieldDescriptor) {
	if m, ok := m.Interface().(interface{ GetMembers() []*pb.Member }); ok {
		slices.SortFunc(m.GetMembers(), func(a, b *pb.Member) int { return cmp.Compare(a.ID, b.ID) })
	}
	switch m := m.Interface().(type) {
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(m.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(m.Keys, bytes.Compare)
	}
}

const (
	ttlSlack = 2 * time.Second
	// headerLag is how long a revision may take to reach a lease's owner on a loaded machine.
	headerLag = 5 * time.Second
	// shortest is the minimum lifetime of a lease.
	shortest = time.Second
)

func remainingTTL(c *clocks, _ Op, ours, etcds Outcome) bool {
	o, okO := ours.Response.(*pb.LeaseTimeToLiveResponse)
	e, okE := etcds.Response.(*pb.LeaseTimeToLiveResponse)
	slack := int64(math.Ceil((ttlSlack + c.slowest).Seconds()))
	if okO && okE && o.GetTTL() > 0 && e.GetTTL() > 0 && max(o.GetTTL()-e.GetTTL(), e.GetTTL()-o.GetTTL()) <= slack && o.GetTTL() <= o.GetGrantedTTL() {
		o.TTL = e.TTL
	}
	return false
}

func revisionOfKeepAlive(c *clocks, _ Op, ours, etcds Outcome) bool {
	o, okO := ours.Response.(*pb.LeaseKeepAliveResponse)
	e, okE := etcds.Response.(*pb.LeaseKeepAliveResponse)
	if !okO || !okE || o.GetHeader() == nil {
		return false
	}
	if revision := o.GetHeader().GetRevision(); revision <= e.GetHeader().GetRevision() && revision >= c.oldestHead() {
		o.Header.Revision = e.GetHeader().GetRevision()
	}
	return false
}

func leasesOfKeysOnly(_ *clocks, op Op, ours, _ Outcome) bool {
	switch response := ours.Response.(type) {
	case *pb.RangeResponse:
		request, _ := op.Request.(*pb.RangeRequest)
		omitLeases(request, response)
	case *pb.TxnResponse:
		request, _ := op.Request.(*pb.TxnRequest)
		omitLeasesInTxn(request, response)
	}
	return false
}

// omitLeases clears the leases that etcd 3.7.5 omits.
func omitLeases(request *pb.RangeRequest, response *pb.RangeResponse) {
	if request.GetKeysOnly() && request.GetSortTarget() != pb.RangeRequest_VALUE {
		for _, kv := range response.GetKvs() {
			kv.Lease = 0
		}
	}
}

func omitLeasesInTxn(request *pb.TxnRequest, response *pb.TxnResponse) {
	ops, results := request.GetFailure(), response.GetResponses()
	if response.GetSucceeded() {
		ops = request.GetSuccess()
	}
	for i := range min(len(ops), len(results)) {
		omitLeases(ops[i].GetRequestRange(), results[i].GetResponseRange())
		omitLeasesInTxn(ops[i].GetRequestTxn(), results[i].GetResponseTxn())
	}
}

func mayHaveExpired(c *clocks, op Op, ours, etcds Outcome) bool {
	r, ok := op.Request.(*pb.LeaseRevokeRequest)
	since, short := c.short[r.GetID()]
	if !ok || !short || time.Since(since) < shortest {
		return false
	}
	gone := func(o Outcome) bool { return o.Text == rpctypes.ErrorDesc(rpctypes.ErrGRPCLeaseNotFound) }
	done := func(o Outcome) bool { return o.Response != nil }
	return gone(ours) && done(etcds) || done(ours) && gone(etcds)
}

func noHashOfCompaction(g *Generator, op Op) Op {
	r, ok := op.Request.(*pb.HashKVRequest)
	switch {
	case !ok || !g.compactions[r.GetRevision()] && (r.GetRevision() != 0 || !g.compactions[g.head]):
		return op
	case !g.compactions[g.head]:
		return ask(methodHashKV, &pb.HashKVRequest{Revision: g.head})
	}
	return ask(methodLeases, &pb.LeaseLeasesRequest{})
}

func noUnorderedTarget(_ *Generator, op Op) Op {
	if r, ok := op.Request.(*pb.RangeRequest); ok && op.Method == methodStream && r.GetSortOrder() == pb.RangeRequest_NONE {
		r.SortTarget = pb.RangeRequest_KEY
	}
	return op
}

func noIgnoreBesideDelete(_ *Generator, op Op) Op {
	txn, ok := op.Request.(*pb.TxnRequest)
	if !ok {
		return op
	}
	var puts []*pb.PutRequest
	deletes := false
	var walk func(*pb.TxnRequest)
	walk = func(r *pb.TxnRequest) {
		for _, op := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
			switch {
			case op.GetRequestPut() != nil:
				puts = append(puts, op.GetRequestPut())
			case op.GetRequestDeleteRange() != nil:
				deletes = true
			case op.GetRequestTxn() != nil:
				walk(op.GetRequestTxn())
			}
		}
	}
	walk(txn)
	if deletes {
		for _, put := range puts {
			put.IgnoreValue, put.IgnoreLease = false, false
		}
	}
	return op
}

func noUnknownAlarm(_ *Generator, op Op) Op {
	if r, ok := op.Request.(*pb.AlarmRequest); ok && r.GetAction() == pb.AlarmRequest_ACTIVATE {
		if _, known := pb.AlarmType_name[int32(r.GetAlarm())]; !known {
			r.Alarm = pb.AlarmType_NONE
		}
	}
	return op
}

func noVoter(_ *Generator, op Op) Op {
	if r, ok := op.Request.(*pb.MemberAddRequest); ok {
		r.IsLearner = true
	}
	return op
}

func noOddURLs(_ *Generator, op Op) Op {
	plain := regexp.MustCompile(`^ ?https?://127\.0\.0\.2:\d{1,4} ?$`)
	if r, ok := op.Request.(*pb.MemberAddRequest); ok && slices.ContainsFunc(r.GetPeerURLs(), func(url string) bool {
		return !plain.MatchString(url) && !slices.Contains(badURLs(), url)
	}) {
		return ask(methodMembers, &pb.MemberListRequest{})
	}
	return op
}

func noURLsOfOthers(_ *Generator, op Op) Op {
	if r, ok := op.Request.(*pb.MemberUpdateRequest); ok {
		const portMin, ports = 10_000, 50_000
		r.PeerURLs = []string{fmt.Sprintf("http://127.0.0.2:%d", portMin+r.GetID()%ports)}
	}
	return op
}

// proposedBytesMax is the largest write that etcd accepts if its proposal IDs take 9 bytes.
const proposedBytesMax = requestBytesMax - 17

func noUncertainSize(_ *Generator, op Op) Op {
	put, ok := op.Request.(*pb.PutRequest)
	if txn, is := op.Request.(*pb.TxnRequest); is && len(txn.GetSuccess()) == 1 {
		put, ok = txn.GetSuccess()[0].GetRequestPut(), txn.GetSuccess()[0].GetRequestPut() != nil
	}
	if size := proto.Size(op.Request); ok && (size == proposedBytesMax || size == proposedBytesMax+1) {
		put.Value = put.Value[2:]
	}
	return op
}

func noDowngrade(_ *Generator, op Op) Op {
	if r, ok := op.Request.(*pb.DowngradeRequest); ok && r.GetAction() == pb.DowngradeRequest_ENABLE && strings.HasPrefix(r.GetVersion(), "3.6") {
		r.Action = pb.DowngradeRequest_VALIDATE
	}
	return op
}

func anyNewerRevision(l *watchLog, r *pb.WatchResponse) {
	if !r.GetCreated() && r.GetHeader() != nil {
		l.checkRevision(r)
		r.Header.Revision = present
	}
}

func noCompactedPrev(l *watchLog, r *pb.WatchResponse) {
	for _, e := range r.GetEvents() {
		if e.GetKv().GetModRevision() <= l.compact {
			e.PrevKv = (*mvccpb.KeyValue)(nil)
		}
	}
}

func endOnce(l *watchLog, r *pb.WatchResponse) {
	if r.GetCanceled() && !r.GetCreated() && l.ended[r.GetWatchId()] {
		r.Canceled, r.CancelReason, r.CompactRevision = false, "", 0
	}
}
