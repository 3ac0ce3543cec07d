package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/watch/freshness"
)

// check is one of the checks of /livez and /readyz.
type check struct {
	name string
	run  func(context.Context, memberStatus) error
}

// memberStatus returns the result of API.member. The checks of one request share a single call.
type memberStatus func() (*pb.StatusResponse, error)

const linearizableRead = "linearizable_read"

// livez returns etcd's liveness checks.
func (a *API) livez() []check {
	return []check{{"serializable_read", checkMember}}
}

// readyz returns etcd's readiness checks, plus a failing one while the proxy drains and one while no
// hub serves its watches. They apply to the local node. A proxy of the split system has none, so there
// they apply to the member that serves its serializable reads, which is never a learner.
func (a *API) readyz() []check {
	checks := []check{
		{"data_corruption", a.checkCorruption},
		{"serializable_read", checkMember},
		{linearizableRead, a.checkLinearizable},
		{"non_learner", a.checkVotes},
	}
	if condition, _ := a.config.Freshness.Health(); condition == freshness.NoHub {
		checks = append(checks, check{"watch", func(context.Context, memberStatus) error { return a.checkWatches() }})
	}
	if a.draining.Load() {
		checks = append(checks, check{"shutdown", func(context.Context, memberStatus) error {
			return errors.New("process is shutting down")
		}})
	}
	return checks
}

func checkMember(_ context.Context, getMember memberStatus) error {
	_, err := getMember()
	return err
}

func (a *API) checkCorruption(ctx context.Context, getMember memberStatus) error {
	member, err := getMember()
	if err != nil {
		return err
	}
	alarms, err := a.alarms(ctx, member)
	if slices.Contains(alarms, pb.AlarmType_CORRUPT) {
		return errors.New("alarm activated: CORRUPT")
	}
	if damage := a.ownFault(member, []string{pb.AlarmType_NOSPACE.String()}); damage != "" {
		return errors.New(damage)
	}
	return err
}

// checkLinearizable also fails for a member with a storage fault, although the leader answers its reads, and if
// writes cannot succeed.
func (a *API) checkLinearizable(ctx context.Context, getMember memberStatus) error {
	if a.config.Topology.Table().Own != "" {
		member, _ := getMember() // without a Status the read below fails
		if fault := a.ownFault(member, nil); fault != "" {
			return errors.New(fault)
		}
	}
	if err := a.read(ctx, false); err != nil {
		state, _ := a.config.Topology.State()
		return cmp.Or(state.Conflict(), writesErr(state), err)
	}
	return a.checkLeader(ctx)
}

// checkWatches fails while the cluster has a quorum and hubs, but none delivers its changes to this proxy.
func (a *API) checkWatches() error {
	condition, _ := a.config.Freshness.Health()
	if condition != freshness.NoHub {
		return nil
	}
	if problem := a.config.Prober.Problem(); problem != "" {
		return fmt.Errorf("%v: %s", condition, problem)
	}
	return errors.New(condition.String())
}

func (a *API) checkVotes(_ context.Context, getMember memberStatus) error {
	member, err := getMember()
	if table := a.config.Topology.Table(); err == nil && member.GetIsLearner() && !table.Node(table.Own).Replica {
		err = errors.New("not supported for learner")
	}
	return err
}

// serveChecks returns a handler that runs checks and reports them in etcd's format. Of the checks that
// all returns, it runs the one named in the path, or those that the query does not exclude.
func (a *API) serveChecks(kind string, all func() []check) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query, named := r.URL.Query(), r.PathValue("check")
		checks := slices.DeleteFunc(all(), func(one check) bool {
			if named != "" {
				return one.name != named
			}
			return slices.Contains(query["exclude"], one.name)
		})
		if named != "" && len(checks) == 0 {
			http.NotFound(w, r)
			return
		}
		if !get(w, r) {
			return
		}
		lines, well := a.runChecks(r.Context(), kind, checks)
		if !well {
			http.Error(w, lines, http.StatusServiceUnavailable)
			return
		}
		if !query.Has("verbose") {
			lines = ""
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		_, _ = w.Write([]byte(lines + "ok\n")) // fails only if the client has gone
	}
}

// runChecks returns one line per check, and whether all checks passed.
func (a *API) runChecks(ctx context.Context, kind string, checks []check) (lines string, well bool) {
	errs := make([]error, len(checks))
	getMember := sync.OnceValues(func() (*pb.StatusResponse, error) { return a.member(ctx) })
	var running sync.WaitGroup
	for i, one := range checks {
		if one.name == linearizableRead { // it waits for the leader, while the others wait for one member
			running.Go(func() { errs[i] = one.run(ctx, getMember) })
		}
	}
	for i, one := range checks {
		if one.name != linearizableRead {
			errs[i] = one.run(ctx, getMember)
		}
	}
	running.Wait()
	well = true
	for i, one := range checks {
		line, result, value := "[+]"+one.name+" ok\n", "success", 1.0
		if err := errs[i]; err != nil {
			line, result, value = fmt.Sprintf("[-]%s failed: %s\n", one.name, status.Convert(err).Message()), "error", 0
			well = false
		}
		lines += line
		a.lastCheck.WithLabelValues(kind, one.name).Set(value)
		a.checks.WithLabelValues(kind, one.name, result).Inc()
	}
	return lines, well
}
