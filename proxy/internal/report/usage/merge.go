package usage

import (
	"cmp"
	"maps"
	"slices"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// reportedMax is the number of clients and prefixes that a report lists for each measure (calls, bytes,
// seconds).
const reportedMax = 50

// merger adds up load and cuts it to the size of a report. The zero value is empty.
type merger struct {
	clients  totals[Client]
	prefixes totals[string]
	slowest  []*statusv1.SlowRequest
	periods  []*statusv1.Period
	watches  watchGroups
}

// merge adds up reports. The periods of two proxies may be offset by up to one period.
func merge(reports []*statusv1.LoadReport) *statusv1.LoadReport {
	var sum merger
	for _, report := range reports {
		for _, load := range report.GetClients() {
			sum.clients.add(clientOf(load.GetClient()), amountsOf(load.GetRates()), 1)
		}
		for _, load := range report.GetPrefixes() {
			sum.prefixes.add(string(load.GetPrefix()), amountsOf(load.GetRates()), 1)
		}
		sum.slowest = append(sum.slowest, report.GetSlowest()...)
		for i, period := range report.GetPeriods() {
			addCounts(sum.period(i), period.GetCalls(), period.GetFailed())
			for method, part := range period.GetMethods() {
				addCounts(ofMethod(sum.period(i), method), part.GetCalls(), part.GetFailed())
			}
		}
		for _, group := range report.GetWatches() {
			sum.watches.add(clientOf(group.GetClient()), string(group.GetPrefix()), group.GetCount(), group.GetLag())
		}
	}
	return sum.report()
}

func clientOf(c *statusv1.Client) Client {
	return Client{c.GetUser(), c.GetCertificate(), c.GetAddress()}
}

// period returns the period with the given index, which is at most one beyond the last.
func (m *merger) period(index int) *statusv1.Period {
	if index == len(m.periods) {
		m.periods = append(m.periods, &statusv1.Period{Methods: map[string]*statusv1.Period{}})
	}
	return m.periods[index]
}

// ofMethod returns a method's part of a period, which it adds if necessary.
func ofMethod(p *statusv1.Period, method string) *statusv1.Period {
	if p.GetMethods()[method] == nil {
		p.Methods[method] = &statusv1.Period{}
	}
	return p.GetMethods()[method]
}

func addCounts(p *statusv1.Period, counts []float32, failed float32) {
	p.Failed += failed
	for bucket, count := range counts {
		if count > 0 {
			p.Calls = append(p.Calls, make([]float32, max(0, bucket+1-len(p.Calls)))...)
			p.Calls[bucket] += count
		}
	}
}

func (m *merger) report() *statusv1.LoadReport {
	slices.SortFunc(m.slowest, func(a, b *statusv1.SlowRequest) int { return cmp.Compare(b.GetDurationUs(), a.GetDurationUs()) })
	report := &statusv1.LoadReport{Slowest: m.slowest[:min(len(m.slowest), slowestMax)], Periods: m.periods, Watches: m.watches.worst()}
	for client, rates := range m.clients.heaviest() {
		report.Clients = append(report.Clients, &statusv1.ClientLoad{Client: client.proto(), Rates: rates})
	}
	for prefix, rates := range m.prefixes.heaviest() {
		report.Prefixes = append(report.Prefixes, &statusv1.PrefixLoad{Prefix: []byte(prefix), Rates: rates})
	}
	return report
}

func amountsOf(r *statusv1.Rates) amounts {
	return amounts{calls: r.GetCalls(), bytes: r.GetBytes(), seconds: r.GetSeconds()}
}

// totals holds exact sums.
type totals[K comparable] map[K]amounts

func (t *totals[K]) add(key K, a amounts, factor float64) {
	if *t == nil {
		*t = totals[K]{}
	}
	sum := (*t)[key]
	sum.add(a, factor)
	(*t)[key] = sum
}

// heaviest returns the keys that are among the first reportedMax by any measure.
func (t *totals[K]) heaviest() map[K]*statusv1.Rates {
	all, kept := *t, map[K]*statusv1.Rates{}
	order := slices.Collect(maps.Keys(all))
	for measure := range (amounts{}) {
		slices.SortFunc(order, func(a, b K) int { return cmp.Compare(all[b][measure], all[a][measure]) })
		for _, key := range order[:min(len(order), reportedMax)] {
			a := all[key]
			kept[key] = &statusv1.Rates{Calls: a[calls], Bytes: a[bytes], Seconds: a[seconds]}
		}
	}
	return kept
}
