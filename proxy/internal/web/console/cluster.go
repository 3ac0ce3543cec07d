package console

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/report/verdict"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// overviewTimeout limits an overview request, so that the page keeps updating while members hang.
const overviewTimeout = 3 * timing.T

// object is a JSON object.
type object = map[string]any

// overview returns the verdict, the processes, the database size and the alarms. The last two are missing if no
// member reports them.
func (c console) overview(ctx context.Context, _ *http.Request) (any, error) {
	if err := c.permitRoot(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timing().Of(overviewTimeout))
	defer cancel()
	var state *pb.StatusResponse
	var alarms *pb.AlarmResponse
	var asking sync.WaitGroup
	asking.Go(func() { state, _ = pb.NewMaintenanceClient(c.Conn).Status(ctx, &pb.StatusRequest{}) })
	asking.Go(func() { alarms, _ = pb.NewMaintenanceClient(c.Conn).Alarm(ctx, &pb.AlarmRequest{}) })
	cluster, err := statusv1.NewClusterClient(c.Conn).Overview(ctx, &statusv1.OverviewRequest{Events: true})
	asking.Wait()
	if err != nil {
		return nil, err
	}

	names := map[uint64]string{}
	for _, i := range cluster.GetInstances() {
		names[i.GetMemberId()] = i.GetName()
	}
	response := object{
		"cluster": fmt.Sprintf("%x", cluster.GetClusterId()), "watches": cluster.Watches, "leases": cluster.Leases,
		"instances": list(cluster.GetInstances(), instance), "processes": list(cluster.GetVerdict().GetProcesses(), instance),
		"writesRefused": writesRefused(cluster),
		"events": list(cluster.GetEvents(), func(e *statusv1.Event) object {
			return object{"ageMs": e.GetAgeMs(), "kind": e.GetKind(), "text": e.GetText()}
		}),
		"findings": list(cluster.GetVerdict().GetFindings(), func(f *statusv1.Finding) object {
			return object{"severity": word(f.GetSeverity()), "text": f.GetText(), "nextStep": f.GetNextStep()}
		}),
	}
	if state != nil {
		response["space"] = object{"size": state.GetDbSize(), "used": state.GetDbSizeInUse(), "quota": state.GetDbSizeQuota()}
		response["revision"] = state.GetHeader().GetRevision()
	}
	if alarms != nil {
		response["alarms"] = list(alarms.GetAlarms(), func(a *pb.AlarmMember) object {
			return object{"alarm": a.GetAlarm().String(), "member": names[a.GetMemberID()]}
		})
	}
	return response, nil
}

func writesRefused(cluster *statusv1.OverviewResponse) bool {
	return slices.ContainsFunc(cluster.GetVerdict().GetFindings(), func(f *statusv1.Finding) bool {
		return strings.HasPrefix(f.GetText(), verdict.WritesRefused)
	})
}

func instance(i *statusv1.Instance) object {
	return object{
		"id": fmt.Sprintf("%x", i.GetMemberId()), "name": i.GetName(), "role": word(i.GetRole()), "address": i.GetAddress(), "version": i.GetVersion(),
		"lag": i.Lag, "health": word(i.GetHealth()), "reason": i.GetReason(), //nolint:protogetter // nil means unknown
	}
}

// word turns an enum value such as ROLE_WATCH_HUB into "watch-hub".
func word(value fmt.Stringer) string {
	_, name, _ := strings.Cut(value.String(), "_")
	return strings.ToLower(strings.ReplaceAll(name, "_", "-"))
}

func list[T any](elements []T, convert func(T) object) []object {
	objects := make([]object, len(elements))
	for i, element := range elements {
		objects[i] = convert(element)
	}
	return objects
}

func (c console) load(ctx context.Context, _ *http.Request) (any, error) {
	response, err := statusv1.NewUsageClient(c.Conn).Load(ctx, &statusv1.LoadRequest{Details: true})
	load := response.GetLoad()
	withRates := func(o object, r *statusv1.Rates) object {
		o["calls"], o["bytes"], o["time"] = r.GetCalls(), r.GetBytes(), r.GetSeconds()
		return o
	}
	return object{
		"incomplete": response.GetIncomplete(),
		"periods":    list(load.GetPeriods(), period),
		"clients": list(load.GetClients(), func(l *statusv1.ClientLoad) object {
			return withRates(object{"client": client(l.GetClient())}, l.GetRates())
		}),
		"prefixes": list(load.GetPrefixes(), func(l *statusv1.PrefixLoad) object {
			return withRates(object{"prefix": showKey(l.GetPrefix())}, l.GetRates())
		}),
		"watches": list(load.GetWatches(), func(g *statusv1.WatchGroup) object {
			return object{"client": client(g.GetClient()), "prefix": showKey(g.GetPrefix()), "count": g.GetCount(), "lag": g.GetLag()}
		}),
		"slowest": list(load.GetSlowest(), func(s *statusv1.SlowRequest) object {
			slow := object{
				"ms": float64(s.GetDurationUs()) / 1000, "age": s.GetAgeMs() / 1000, "method": s.GetMethod(), "key": showKey(s.GetKey()),
				"client": client(s.GetClient()), "code": s.GetCode(), "bytes": s.GetBytes(), "trace": s.GetTraceId(), "proxy": s.GetProxy(),
				"stage": s.GetLongestStage(),
			}
			if len(s.GetRangeEnd()) > 0 {
				slow["prefix"] = showKey(commonPrefix(s.GetKey(), s.GetRangeEnd()))
			}
			return slow
		}),
	}, err
}

func client(c *statusv1.Client) object {
	return object{"user": c.GetUser(), "certificate": c.GetCertificate(), "address": c.GetAddress()}
}

// period returns the calls and errors per second, and the median and 99th percentile of the latency in
// milliseconds, in total and by method.
func period(p *statusv1.Period) object {
	const seconds = 5
	total := 0.0
	for _, count := range p.GetCalls() {
		total += float64(count)
	}
	quantile := func(q float64) float64 {
		below := q * total
		for bucket, count := range p.GetCalls() {
			if count > 0 && below <= float64(count) {
				return math.Exp2((float64(bucket-1)+below/float64(count))/2) / 1000
			}
			below -= float64(count)
		}
		return 0
	}
	methods := object{}
	for name, part := range p.GetMethods() {
		methods[name] = period(part)
	}
	return object{"rate": total / seconds, "errors": p.GetFailed() / seconds, "p50": quantile(0.5), "p99": quantile(0.99), "methods": methods}
}

func (c console) storage(ctx context.Context, r *http.Request) (any, error) {
	prefix, err := keyParameter(r, "prefix")
	if err != nil {
		return nil, err
	}
	request := &statusv1.StorageRequest{Prefix: prefix}
	if len(prefix) > 0 {
		request.Depth = 1
	}
	response, err := statusv1.NewUsageClient(c.Conn).Storage(ctx, request)
	return list(response.GetPrefixes(), func(p *statusv1.PrefixStorage) object {
		return object{"prefix": showKey(p.GetPrefix()), "keys": p.GetKeys(), "revisions": p.GetRevisions(), "bytes": p.GetBytes()}
	}), err
}
