package edge

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/routing"
)

// check is one of the checks of /livez and /readyz.
type check struct {
	name string
	run  func(context.Context) error
}

// livez are etcd's checks of whether the process is worth keeping.
func (e *Edge) livez() []check {
	return []check{{"serializable_read", e.checkMember}}
}

// readyz are etcd's checks of whether clients should come, and one more while the proxy drains. Beside a node they are about that node. A
// proxy of the split system has none: there they are about the member that answers its clients' serializable reads, which is never a learner.
func (e *Edge) readyz() []check {
	checks := []check{
		{"data_corruption", e.checkCorruption},
		{"serializable_read", e.checkMember},
		{"linearizable_read", e.checkLinearizable},
		{"non_learner", e.checkVotes},
	}
	if e.draining.Load() {
		checks = append(checks, check{"shutdown", func(context.Context) error { return errors.New("process is shutting down") }})
	}
	return checks
}

func (e *Edge) checkMember(ctx context.Context) error {
	_, err := e.member(ctx)
	return err
}

func (e *Edge) checkCorruption(ctx context.Context) error {
	member, err := e.member(ctx)
	if err != nil {
		return err
	}
	corrupt := pb.AlarmType_CORRUPT.String()
	if slices.ContainsFunc(member.GetErrors(), func(text string) bool { return strings.Contains(text, corrupt) }) {
		return fmt.Errorf("alarm activated: %s", corrupt)
	}
	if damage := e.ownFault(member, []string{pb.AlarmType_NOSPACE.String()}); damage != "" {
		return errors.New(damage)
	}
	return nil
}

// checkLinearizable fails for a member with a storage fault, although the leader answers its reads.
func (e *Edge) checkLinearizable(ctx context.Context) error {
	if e.config.Topology.Table().Own != "" {
		member, _ := e.member(ctx) // without a Status the read below fails
		if fault := e.ownFault(member, nil); fault != "" {
			return errors.New(fault)
		}
	}
	return e.read(ctx, false)
}

func (e *Edge) checkVotes(ctx context.Context) error {
	member, err := e.member(ctx)
	if err == nil && member.GetIsLearner() {
		err = errors.New("not supported for learner")
	}
	return err
}

// member gives the Status of the member that the checks are about. It comes from the data that serializable reads see, and needs no leader. Such
// a read itself would be refused by a learner and by a member that is still joining, and a probe must not end those for that.
func (e *Edge) member(ctx context.Context) (*pb.StatusResponse, error) {
	call := &calls.Call{Method: consensusv1.Method_METHOD_STATUS, Class: routing.Serializable}
	if e.config.Topology.Table().Own != "" {
		call.Class = routing.Member
	}
	answer, err := e.config.Calls.Do(ctx, call)
	if err != nil {
		return nil, err
	}
	response := &pb.StatusResponse{}
	return response, proto.Unmarshal(answer.GetResponse(), response)
}

// Checks are the metrics of /livez and /readyz.
type Checks struct {
	last  *prometheus.GaugeVec
	total *prometheus.CounterVec
}

// NewChecks makes the metrics and registers them.
func NewChecks(registerer prometheus.Registerer) *Checks {
	c := &Checks{
		last: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_server_healthcheck", Help: "The result of each kind of healthcheck.",
		}, []string{"type", "name"}),
		total: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_healthchecks_total", Help: "The total number of each kind of healthcheck.",
		}, []string{"type", "name", "status"}),
	}
	registerer.MustRegister(c.last, c.total)
	return c
}

// serve answers with etcd's lines for the checks that all gives: for the one that the path names, or for those that the query does not
// exclude. They run at the same time, since each may wait for as long as a call.
func (c *Checks) serve(kind string, all func() []check) http.HandlerFunc {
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
		lines, well := c.run(r.Context(), kind, checks)
		if !well {
			http.Error(w, lines, http.StatusServiceUnavailable)
			return
		}
		if !query.Has("verbose") {
			lines = ""
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		_, _ = w.Write([]byte(lines + "ok\n")) // a client that has gone needs no answer
	}
}

// run gives a line for each check, and whether all is well.
func (c *Checks) run(ctx context.Context, kind string, checks []check) (lines string, well bool) {
	errs := make([]error, len(checks))
	var running sync.WaitGroup
	for i, one := range checks {
		running.Go(func() { errs[i] = one.run(ctx) })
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
		c.last.WithLabelValues(kind, one.name).Set(value)
		c.total.WithLabelValues(kind, one.name, result).Inc()
	}
	return lines, well
}
