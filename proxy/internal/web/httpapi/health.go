package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/watch/freshness"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// healthResponse is etcd's: Health is the string "true" or "false".
type healthResponse struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

func (a *API) health(w http.ResponseWriter, r *http.Request) {
	if !get(w, r) {
		return
	}
	query := r.URL.Query()
	// Some balancers distinguish a server that wants no new calls from a dead one by 404 (HAProxy's disable-on-404).
	refusal := http.StatusServiceUnavailable
	if query.Get("unhealthy") == "404" {
		refusal = http.StatusNotFound
	}
	var reason string
	if serializable := query.Get("serializable") == "true"; query.Get("cached") == "true" {
		reason = a.knownFailure(serializable)
	} else {
		reason = a.failure(r.Context(), serializable, query["exclude"])
	}
	if healthy, err := strconv.ParseUint(query.Get("healthy-proxies"), 10, 32); err == nil {
		if cause := a.stranded(healthy); cause != "" {
			reason, refusal = cause, http.StatusServiceUnavailable
		}
	}
	answer := healthResponse{Health: "false", Reason: reason}
	if reason == "" {
		answer = healthResponse{Health: "true", Reason: a.warning()}
	}
	body, err := json.Marshal(answer)
	switch {
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	case reason != "":
		a.unhealthy.Inc()
		http.Error(w, string(body), refusal)
	default:
		a.healthy.Inc()
		_, _ = w.Write(body) // fails only if the client has gone
	}
}

// failure returns why /health fails, in etcd's words where etcd has the same failure, or "".
func (a *API) failure(ctx context.Context, serializable bool, exclude []string) string {
	if a.Draining() {
		return "DRAINING"
	}
	ctx, stop := a.whileConnected(ctx)
	defer stop()
	if reason := a.memberFailure(ctx, exclude); reason != "" {
		return reason
	}
	if reason := a.topologyFailure(serializable); reason != "" {
		return reason
	}
	err := a.read(ctx, serializable)
	if err == nil && !serializable {
		if err := cmp.Or(a.checkLeader(ctx), a.checkWatches()); err != nil {
			return err.Error()
		}
	}
	if err == nil {
		return ""
	}
	return a.readFailure(err)
}

// knownFailure is like failure, but makes no call and so never waits. It relies on the proxy's periodic checks,
// which do not cover alarms and storage faults.
func (a *API) knownFailure(serializable bool) string {
	if a.Draining() {
		return "DRAINING"
	}
	if reason := a.topologyFailure(serializable); reason != "" || serializable {
		return reason
	}
	if a.unanswered() {
		return a.readFailure(rpctypes.ErrGRPCTimeout)
	}
	if err := a.checkWatches(); err != nil {
		return err.Error()
	}
	return ""
}

// topologyFailure returns why the proxy has no member to ask for a read, or "".
func (a *API) topologyFailure(serializable bool) string {
	if err := a.disconnected(); err != nil {
		return err.Error()
	}
	state, _ := a.config.Topology.State()
	if conflict := state.Conflict(); !serializable && conflict != nil {
		return conflict.Error()
	}
	if !serializable && state.Leader == 0 {
		if conflict := a.otherGeneration(); conflict != "" { // it may have taken the voters that are missing
			return "RAFT NO LEADER; " + conflict
		}
		return "RAFT NO LEADER"
	}
	return ""
}

// readFailure returns the reason for a read that fails with err.
func (a *API) readFailure(err error) string {
	state, _ := a.config.Topology.State()
	if cause := cmp.Or(state.Err(), state.Conflict(), writesErr(state)); cause != nil {
		return cause.Error()
	}
	return "RANGE ERROR:" + status.Convert(err).Message()
}

// otherGeneration returns a member's report of another generation on the listed peers, or "".
func (a *API) otherGeneration() string {
	state, _ := a.config.Topology.State()
	for _, m := range state.Members {
		if conflict := state.Reports[m.Address].GetConflict(); conflict != "" {
			return conflict
		}
	}
	return ""
}

// warning returns a problem that sending its clients elsewhere would not solve, or "".
func (a *API) warning() string {
	if conflict := a.otherGeneration(); conflict != "" {
		return conflict
	}
	table := a.config.Topology.Table()
	state, _ := a.config.Topology.State()
	if own := state.Reports[table.Own]; own != nil && own.GetLeader() == 0 && table.HasLeader() {
		return "this member does not hear the leader, and other members serve its clients: check that they can reach its peer URLs"
	}
	if condition, _ := a.config.Freshness.Condition(); condition == freshness.NoHub {
		return "no watch-hub is running: reads and writes work, but watches get no events"
	}
	return a.config.Prober.Problem()
}

// memberFailure returns the first alarm that is not excluded, else the local member's storage fault, else "".
// A member that does not answer counts as having neither: the checks that follow give the better reason.
func (a *API) memberFailure(ctx context.Context, exclude []string) string {
	table := a.config.Topology.Table()
	_, canRead := table.First(routing.Query{Class: routing.Serializable})
	_, canAsk := table.First(routing.Query{Class: a.memberClass()}) // a joining member answers, but serves no reads
	if !canRead && !canAsk {
		return ""
	}
	member, err := a.member(ctx)
	if err != nil {
		return ""
	}
	alarms, _ := a.alarms(ctx, member) // an error counts as no alarms
	for _, alarm := range alarms {
		switch {
		case slices.Contains(exclude, pb.AlarmType_name[int32(alarm)]):
		case alarm == pb.AlarmType_NOSPACE:
			return "ALARM NOSPACE"
		case alarm == pb.AlarmType_CORRUPT:
			return "ALARM CORRUPT"
		default:
			return "ALARM UNKNOWN"
		}
	}
	return a.ownFault(member, exclude)
}
