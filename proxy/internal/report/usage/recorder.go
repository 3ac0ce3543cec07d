package usage

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

const (
	// samplesPerSecond is the rate of calls above which the Recorder samples.
	samplesPerSecond = 250
	// sampleBytes weights sampling by size: a call gets one more chance to be sampled per sampleBytes.
	sampleBytes = 4 << 10
	// periodLength is the resolution of the latency history, and periodsMax its length.
	periodLength = 5 * time.Second
	periodsMax   = 60
	// windowLength is how long load is counted before the counts start afresh. A report covers the current
	// window and the previous one.
	windowLength = 30 * time.Second
	slowestMax   = 20
	textBytesMax = 256
)

// LowestKey is the key at which a request for all keys begins. It stands for no prefix.
const LowestKey = "\x00"

// Client identifies a caller. Address is a host without the port, so that connections add up.
type Client struct{ User, Certificate, Address string }

// Sample is one unary call, or one message of a stream.
type Sample struct {
	Client Client
	// Key is empty if there is none. The Recorder does not retain it.
	Key   []byte
	Bytes int
	// Weight is the result of Recorder.Weight.
	Weight float64

	// The remaining fields are set for unary calls only.

	// RangeEnd is empty unless Key starts a range. The Recorder does not retain it.
	RangeEnd []byte
	Method   string
	Took     time.Duration
	Code     codes.Code
	Trace    trace.TraceID
	// LongestStage may be empty, and matters only if the call is AmongSlowest.
	LongestStage string
}

// Recorder holds the recent load of one proxy. It is safe for concurrent use. A nil Recorder samples nothing.
type Recorder struct {
	depth int
	// every is the number of small calls that one sample stands for.
	every atomic.Int64
	// slow is the duration that a call must exceed to be among the slowest.
	slow atomic.Int64

	mu                sync.Mutex
	current, previous window
	periods           []period // newest first; the first is incomplete
	periodBegan       time.Time
	// earlier has the slowest calls of each window before the current one, for as long as periods covers them.
	earlier []slowCall
	// secondBegan is the start of the current second, samples is the number of samples taken in it, and
	// estimate is the number of calls that they stand for.
	secondBegan time.Time
	samples     int
	estimate    float64
}

type window struct {
	began    time.Time
	clients  sketch[Client]
	prefixes sketch[string]
	slowest  []slowCall // slowest first
}

type slowCall struct {
	Sample
	ended time.Time
}

// histogram counts calls by duration; see statusv1.Period.
type histogram [56]float32

// period counts the unary calls of one periodLength by method.
type period map[string]*counts

type counts struct {
	calls  histogram
	failed float32
}

func newWindow(now time.Time) window {
	return window{began: now, clients: sketch[Client]{}, prefixes: sketch[string]{}}
}

// NewRecorder returns a Recorder that groups keys by depth segments, or nil if depth is 0.
func NewRecorder(depth int, now time.Time) *Recorder {
	if depth == 0 {
		return nil
	}
	r := &Recorder{depth: depth, current: newWindow(now), previous: newWindow(now), periods: make([]period, 1), periodBegan: now, secondBegan: now}
	r.every.Store(1)
	return r
}

// Weight decides whether to sample a call. It returns the number of calls that the sample stands for, or 0
// to skip the call. It takes no lock.
func (r *Recorder) Weight(bytes int, took time.Duration) float64 {
	if r == nil {
		return 0
	}
	every, chances := r.every.Load(), int64(1+bytes/sampleBytes)
	switch {
	case chances >= every, r.AmongSlowest(took):
		return 1
	case rand.Int64N(every) < chances:
		return float64(every) / float64(chances)
	}
	return 0
}

// AmongSlowest reports whether a call of this duration would be listed. It takes no lock.
func (r *Recorder) AmongSlowest(took time.Duration) bool { return int64(took) > r.slow.Load() }

// Add records a sample.
func (r *Recorder) Add(now time.Time, s Sample) {
	s.Client = s.Client.cut()
	load := amounts{calls: s.Weight, bytes: s.Weight * float64(s.Bytes), seconds: s.Weight * s.Took.Seconds()}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance(now)
	r.estimate += s.Weight
	if r.samples++; r.samples%(2*samplesPerSecond) == 0 { // a sudden rise cannot wait for the end of the second
		r.every.Store(2 * r.every.Load())
	}
	r.current.clients.add(s.Client, load)
	if len(s.Key) > 0 && string(s.Key) != LowestKey {
		r.current.prefixes.add(string(api.KeyPrefix(s.Key, r.depth)), load)
	}
	if s.Method != "" {
		r.periods[0].add(s)
		r.addSlow(now, s)
	}
}

func (p *period) add(s Sample) {
	if *p == nil {
		*p = period{}
	}
	c := (*p)[s.Method]
	if c == nil {
		c = &counts{}
		(*p)[s.Method] = c
	}
	bucket := 2*math.Log2(float64(max(1, s.Took.Microseconds()))) + 1
	c.calls[min(int(bucket), len(histogram{})-1)] += float32(s.Weight)
	if s.Code != codes.OK {
		c.failed += float32(s.Weight)
	}
}

func (c Client) cut() Client { return Client{cut(c.User), cut(c.Certificate), cut(c.Address)} }

func cut(text string) string {
	if len(text) > textBytesMax {
		text = strings.Clone(text[:textBytesMax])
	}
	return strings.ToValidUTF8(text, "?")
}

func (r *Recorder) addSlow(now time.Time, s Sample) {
	if !r.AmongSlowest(s.Took) {
		return
	}
	s.Key = slices.Clone(s.Key[:min(len(s.Key), textBytesMax)])
	s.RangeEnd = slices.Clone(s.RangeEnd[:min(len(s.RangeEnd), textBytesMax)])
	list := r.current.slowest
	at, _ := slices.BinarySearchFunc(list, s.Took, func(c slowCall, took time.Duration) int { return cmp.Compare(took, c.Took) })
	if list = slices.Insert(list, at, slowCall{s, now}); len(list) >= slowestMax {
		list = list[:slowestMax]
		r.slow.Store(int64(list[slowestMax-1].Took))
	}
	r.current.slowest = list
}

// advance starts a new sampling second, latency period and counting window, each if it is due.
func (r *Recorder) advance(now time.Time) {
	if passed := now.Sub(r.secondBegan); passed >= time.Second {
		r.every.Store(max(1, int64(r.estimate/passed.Seconds()/samplesPerSecond)))
		r.secondBegan, r.samples, r.estimate = now, 0, 0
	}
	if passed := now.Sub(r.periodBegan) / periodLength; passed > 0 {
		r.periods = append(make([]period, min(passed, periodsMax+1)), r.periods...)
		r.periods = r.periods[:min(len(r.periods), periodsMax+1)]
		r.periodBegan = r.periodBegan.Add(passed * periodLength)
	}
	if passed := now.Sub(r.current.began); passed >= windowLength {
		r.earlier = append(r.earlier, r.current.slowest...)
		r.previous, r.current = r.current, newWindow(now)
		if passed >= 2*windowLength {
			r.previous = newWindow(now)
		}
		r.earlier = slices.DeleteFunc(r.earlier, r.tooOld)
		r.slow.Store(0)
	}
}

// tooOld reports whether a call ended before the oldest period.
func (r *Recorder) tooOld(c slowCall) bool {
	return r.periodBegan.Sub(c.ended) > periodsMax*periodLength
}

// Report returns the load as of now, with proxy as the name in its slow requests. idle is true if there was
// no call in the time that it covers.
func (r *Recorder) Report(now time.Time, proxy string) (report *statusv1.LoadReport, idle bool) {
	var sum merger
	r.mu.Lock()
	r.advance(now)
	perSecond := 1 / max(1, now.Sub(r.previous.began).Seconds())
	for _, w := range []window{r.previous, r.current} {
		for client, e := range w.clients {
			sum.clients.add(client, e.seen, perSecond)
		}
		for prefix, e := range w.prefixes {
			sum.prefixes.add(prefix, e.seen, perSecond)
		}
	}
	slowest := slices.DeleteFunc(slices.Concat(r.earlier, r.current.slowest), r.tooOld)
	idle = len(sum.clients) == 0
	for i, p := range r.periods[1:] {
		total := sum.period(i)
		for method, c := range p {
			addCounts(total, c.calls[:], c.failed)
			addCounts(ofMethod(total, method), c.calls[:], c.failed)
		}
		idle = idle && len(p) == 0
	}
	r.mu.Unlock()
	for _, c := range slowest {
		sum.slowest = append(sum.slowest, c.proto(now, proxy))
	}
	return sum.report(), idle
}

func (c slowCall) proto(now time.Time, proxy string) *statusv1.SlowRequest {
	request := &statusv1.SlowRequest{
		AgeMs: uint64(max(0, now.Sub(c.ended).Milliseconds())), DurationUs: uint64(c.Took.Microseconds()), Method: c.Method, Key: c.Key,
		RangeEnd: c.RangeEnd, Client: c.Client.proto(), Code: c.Code.String(), Bytes: uint64(c.Bytes), Proxy: proxy,
		LongestStage: c.LongestStage,
	}
	if c.Trace.IsValid() {
		request.TraceId = c.Trace.String()
	}
	return request
}

func (c Client) proto() *statusv1.Client {
	return &statusv1.Client{User: c.User, Certificate: c.Certificate, Address: c.Address}
}
