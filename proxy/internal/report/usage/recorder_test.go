package usage

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

var start = time.Unix(1000, 0)

func call(r *Recorder, now time.Time, user, key string, size int, took time.Duration) (sampled bool) {
	weight := r.Weight(size, took)
	if weight > 0 {
		r.Add(now, Sample{Client: Client{User: user}, Key: []byte(key), Bytes: size, Weight: weight, Method: "Put", Took: took, Trace: trace.TraceID{1}})
	}
	return weight > 0
}

func byPrefix(report *statusv1.LoadReport) map[string]*statusv1.Rates {
	rates := map[string]*statusv1.Rates{}
	for _, p := range report.GetPrefixes() {
		rates[string(p.GetPrefix())] = p.GetRates()
	}
	return rates
}

// Each of the three hitters is heavy by one measure only, and starts when the sketch is full.
func TestHeavyHittersAmongAMillionKeysInFixedMemory(t *testing.T) {
	r := NewRecorder(2, start)
	add := func(name string, size int, took time.Duration) {
		r.Add(start, Sample{Client: Client{User: name}, Key: []byte("/" + name + "/k"), Bytes: size, Took: took, Weight: 1})
	}
	for i := range 1_000_000 {
		add(fmt.Sprint(i), 100, time.Millisecond)
		if i >= 500_000 && i%20 == 0 {
			add("frequent", 1, 0)
		}
		if i >= 500_000 && i%5000 == 0 {
			add("large", 100_000, 0)
			add("slow", 1, time.Second)
		}
		if len(r.current.clients) > sketchMax || len(r.current.prefixes) > sketchMax {
			t.Fatal("a sketch has grown beyond its limit")
		}
	}
	report, _ := r.Report(start.Add(10*time.Second), "p")
	rates := byPrefix(report)
	require.InEpsilon(t, 2500, rates["/frequent/"].GetCalls(), 0.01)
	require.InEpsilon(t, 1e6, rates["/large/"].GetBytes(), 0.01)
	require.InEpsilon(t, 10, rates["/slow/"].GetSeconds(), 0.01)
	require.LessOrEqual(t, len(report.GetClients()), 3*reportedMax)
}

func TestSamplingLimitsWorkAndKeepsTheTotals(t *testing.T) {
	const perSecond, length = 20_000, 20
	r, samples := NewRecorder(2, start), 0
	for i := range perSecond * length {
		now := start.Add(time.Duration(i) * time.Second / perSecond)
		if call(r, now, "u", "/small/k", 100, time.Millisecond) {
			samples++
		}
		if i%perSecond == 0 {
			require.True(t, call(r, now, "u", "/large/k", 1<<20, time.Millisecond), "a large call is never skipped")
		}
	}
	require.Less(t, samples, 2*samplesPerSecond*length)
	report, _ := r.Report(start.Add(length*time.Second), "p")
	require.InEpsilon(t, perSecond, byPrefix(report)["/small/"].GetCalls(), 0.1) // over six standard deviations
	require.InEpsilon(t, 1<<20, byPrefix(report)["/large/"].GetBytes(), 0.001)
	require.Len(t, report.GetPeriods(), 4)
	histogram := report.GetPeriods()[0].GetCalls()
	require.Len(t, histogram, 21, "1000 µs is below 2^(20/2)")
	require.InEpsilon(t, 5*perSecond, histogram[20], 0.2)
}

func TestSlowestRequestsAreMergedAndAgeOut(t *testing.T) {
	a, b := NewRecorder(2, start), NewRecorder(2, start)
	for i := range 100 {
		call(a, start, "u", "/k/a", 10, time.Duration(2*i)*time.Millisecond)
		call(b, start, "u", "/k/"+strings.Repeat("b", 1000), 10, time.Duration(2*i+1)*time.Millisecond)
	}
	now := start.Add(10 * time.Second)
	fromA, _ := a.Report(now, "a")
	fromB, _ := b.Report(now, "b")
	merged := merge([]*statusv1.LoadReport{fromA, fromB})
	require.Len(t, merged.GetSlowest(), slowestMax)
	for i, slow := range merged.GetSlowest() {
		require.EqualValues(t, (199-i)*1000, slow.GetDurationUs())
		require.Equal(t, []string{"b", "a"}[i%2], slow.GetProxy())
		require.EqualValues(t, 10_000, slow.GetAgeMs())
		require.Equal(t, trace.TraceID{1}.String(), slow.GetTraceId())
		require.LessOrEqual(t, len(slow.GetKey()), textBytesMax)
	}
	require.Len(t, merged.GetClients(), 1)
	require.InEpsilon(t, 20, merged.GetClients()[0].GetRates().GetCalls(), 0.001)

	report, idle := a.Report(start.Add(2*windowLength), "a")
	require.Empty(t, report.GetClients())
	require.False(t, idle, "the history still has calls")
	report, _ = a.Report(start.Add(periodsMax*periodLength), "a")
	require.NotEmpty(t, report.GetPeriods()[periodsMax-1].GetCalls())
	require.Len(t, report.GetSlowest(), slowestMax, "the chart still shows them")
	report, _ = a.Report(start.Add((periodsMax+1)*periodLength), "a")
	require.Empty(t, report.GetSlowest())
	_, idle = a.Report(start.Add(time.Hour), "a")
	require.True(t, idle)
}
