package chart

import (
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"
)

// spreadStreams scales from one proxy to three, and waits until none has more than 1.5 times its share of the
// watch streams.
func spreadStreams(t *testing.T, r *release) {
	// Helm deletes the autoscaler last, which could otherwise overrule the new number of proxies.
	r.helm(t, upgrade("proxy.autoscaling.enabled=false", "--force-conflicts")...)
	scale := func(replicas string) {
		r.helm(t, upgrade("proxy.replicas="+replicas, "--force-conflicts")...)
		r.awaitRollout(t)
	}
	scale("1")
	groups := []holders{r.startHolders(t), r.startHolders(t), r.startHolders(t)}
	began := time.Now()
	scale("3")
	for range time.Tick(time.Second) {
		for _, h := range groups { // a quiet watch never moves
			h.awaitEvent(t, r.load.client)
		}
		counts, total := r.watchStreams(t)
		if total >= len(groups)*holderCount && slices.Max(counts) <= total/2 {
			t.Logf("the proxies have %v watch streams after %v", counts, time.Since(began).Round(time.Second))
			break
		}
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("the proxies still have %v watch streams", counts)
		}
	}
	for _, h := range groups {
		h.awaitEvent(t, r.load.client)
		h.awaitRenewals(t)
	}
	scale("2")
}

// watchStreams returns the number of watch streams of each proxy, and their sum.
func (r *release) watchStreams(t *testing.T) (counts []int, total int) {
	t.Helper()
	series := regexp.MustCompile(`(?m)^etcd_debugging_mvcc_watch_stream_total (\d+)$`)
	for _, pod := range r.pods(t, "proxy") {
		page := r.metrics(t, pod.Status.PodIP+":9100")
		match := series.FindStringSubmatch(page)
		if match == nil {
			t.Fatalf("%s has no metric %v", pod.Name, series)
		}
		n, err := strconv.Atoi(match[1])
		must(t, err)
		counts = append(counts, n)
		total += n
	}
	return counts, total
}
