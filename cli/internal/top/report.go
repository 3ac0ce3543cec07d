package top

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// report is the command's output. Control characters in its strings are already escaped.
type report struct {
	Proxies    []string     `json:"proxies"`
	Incomplete string       `json:"incomplete"`
	Clients    []clientRow  `json:"clients"`
	Prefixes   []prefixRow  `json:"prefixes"`
	Slowest    []slowRow    `json:"slowest"`
	Storage    []storageRow `json:"storage"`
	Total      storageRow   `json:"storage_total"`
}

type client struct {
	User        string `json:"user"`
	Certificate string `json:"certificate"`
	Address     string `json:"address"`
}

type rates struct {
	Calls float64 `json:"calls_per_s"`
	Bytes float64 `json:"bytes_per_s"`
	Time  float64 `json:"seconds_per_s"`
}

type clientRow struct {
	client
	rates
}

type prefixRow struct {
	Prefix string `json:"prefix"`
	rates
}

type slowRow struct {
	DurationUs uint64 `json:"duration_us"`
	AgeMs      uint64 `json:"age_ms"`
	Method     string `json:"method"`
	Key        string `json:"key"`
	client
	Code    string `json:"code"`
	Bytes   uint64 `json:"bytes"`
	TraceID string `json:"trace_id"`
	Proxy   string `json:"proxy"`
	Stage   string `json:"longest_stage"`
}

type storageRow struct {
	Prefix    string `json:"prefix"`
	Keys      int64  `json:"keys"`
	Revisions int64  `json:"revisions"`
	Bytes     int64  `json:"bytes"`
}

func newReport(response *statusv1.LoadResponse, storage *statusv1.StorageResponse, order string, rows int) *report {
	load := response.GetLoad()
	r := &report{
		Proxies:    convert(response.GetProxies(), logging.EscapeKey),
		Incomplete: logging.EscapeKey(response.GetIncomplete()), Total: storageOf(storage.GetTotal()),
	}
	r.Clients = convert(load.GetClients(), func(c *statusv1.ClientLoad) clientRow {
		return clientRow{clientOf(c.GetClient()), ratesOf(c.GetRates())}
	})
	r.Prefixes = convert(load.GetPrefixes(), func(p *statusv1.PrefixLoad) prefixRow {
		return prefixRow{logging.EscapeKey(string(p.GetPrefix())), ratesOf(p.GetRates())}
	})
	slices.SortFunc(r.Clients, func(a, b clientRow) int { return b.compare(a.rates, order) })
	slices.SortFunc(r.Prefixes, func(a, b prefixRow) int { return b.compare(a.rates, order) })
	r.Clients, r.Prefixes = first(r.Clients, rows), first(r.Prefixes, rows)
	r.Slowest = convert(first(load.GetSlowest(), rows), func(s *statusv1.SlowRequest) slowRow {
		return slowRow{
			DurationUs: s.GetDurationUs(), AgeMs: s.GetAgeMs(), Method: logging.EscapeKey(s.GetMethod()),
			Key:    logging.EscapeKey(string(s.GetKey())),
			client: clientOf(s.GetClient()), Code: logging.EscapeKey(s.GetCode()), Bytes: s.GetBytes(),
			TraceID: logging.EscapeKey(s.GetTraceId()), Proxy: logging.EscapeKey(s.GetProxy()),
			Stage: logging.EscapeKey(s.GetLongestStage()),
		}
	})
	r.Storage = convert(first(storage.GetPrefixes(), rows), storageOf)
	return r
}

// problem returns an error if the report is partial, or if nothing is stored under the --storage-prefix.
func (r *report) problem(prefix string) error {
	switch {
	case prefix != "" && r.Total.Revisions == 0:
		return fmt.Errorf("no key matches --storage-prefix %q", prefix)
	case r.Incomplete != "":
		return command.Partial("the statistics are incomplete: %s", r.Incomplete)
	}
	return nil
}

func first[T any](list []T, n int) []T { return list[:min(len(list), n)] }

func convert[From, To any](list []From, f func(From) To) []To {
	out := make([]To, len(list))
	for i, element := range list {
		out[i] = f(element)
	}
	return out
}

func clientOf(c *statusv1.Client) client {
	return client{logging.EscapeKey(c.GetUser()), logging.EscapeKey(c.GetCertificate()), logging.EscapeKey(c.GetAddress())}
}

func ratesOf(r *statusv1.Rates) rates { return rates{r.GetCalls(), r.GetBytes(), r.GetSeconds()} }

func storageOf(s *statusv1.PrefixStorage) storageRow {
	return storageRow{logging.EscapeKey(string(s.GetPrefix())), s.GetKeys(), s.GetRevisions(), s.GetBytes()}
}

func (r rates) compare(other rates, order string) int {
	calls, bytes := cmp.Compare(r.Calls, other.Calls), cmp.Compare(r.Bytes, other.Bytes)
	return cmp.Or(map[string]int{"calls": calls, "bytes": bytes, "time": cmp.Compare(r.Time, other.Time)}[order], calls, bytes)
}

// tables returns the report as text with a limited number of rows per table, with or without trace IDs.
func (r *report) tables(rows int, traces bool) string {
	var text strings.Builder
	t := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	row := func(cells ...string) {
		fmt.Fprintln(t, strings.Join(convert(cells, func(cell string) string { return cmp.Or(cell, "-") }), "\t"))
	}
	fmt.Fprintf(t, "Proxies with recent calls: %s\n", cmp.Or(strings.Join(r.Proxies, ", "), "none"))
	if r.Incomplete != "" {
		fmt.Fprintf(t, "Incomplete: %s\n", r.Incomplete)
	}
	title := func(text string) { fmt.Fprintf(t, "\n%s\n", text) }
	title("Busiest clients")
	row("CALLS/S", "BYTES/S", "TIME", "ADDRESS", "USER", "CERTIFICATE")
	for _, c := range first(r.Clients, rows) {
		row(append(c.cells(), c.Address, c.User, c.Certificate)...)
	}
	title("Busiest prefixes")
	row("CALLS/S", "BYTES/S", "TIME", "PREFIX")
	for _, p := range first(r.Prefixes, rows) {
		row(append(p.cells(), p.Prefix)...)
	}
	slow := func(cells ...string) {
		if trace := len(cells) - 2; !traces {
			cells = slices.Delete(cells, trace, trace+1)
		}
		row(cells...)
	}
	title("Slowest requests")
	slow("TOOK", "AGO", "METHOD", "CODE", "CLIENT", "TRACE", "KEY")
	for _, s := range first(r.Slowest, rows) {
		slow(fmt.Sprintf("%.1fms", float64(s.DurationUs)/1000), (time.Duration(s.AgeMs/1000) * time.Second).String(),
			s.Method, s.Code, cmp.Or(s.User, s.Certificate, s.Address), s.TraceID, s.Key)
	}
	title("Largest prefixes, with history")
	row("STORED", "KEYS", "REVISIONS", "PREFIX")
	total := r.Total
	total.Prefix = "(total)"
	for _, s := range append(slices.Clip(first(r.Storage, rows)), total) {
		row(humanize.Bytes(uint64(s.Bytes)), strconv.FormatInt(s.Keys, 10), strconv.FormatInt(s.Revisions, 10), s.Prefix)
	}
	_ = t.Flush() // a strings.Builder never fails
	return text.String()
}

func (r rates) cells() []string {
	return []string{fmt.Sprintf("%.1f", r.Calls), humanize.Bytes(uint64(r.Bytes)), fmt.Sprintf("%.3f", r.Time)}
}
