package chart

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
)

// dnsCache is the default of balancer.dnsCacheSeconds.
const dnsCache = 30 * time.Second

// behindBalancer returns a step that first moves a release to the current chart, and adds the balancer
// unless it has one.
func behindBalancer(run func(*testing.T, *release)) func(*testing.T, *release) {
	return afterChartUpgrade(func(t *testing.T, r *release) {
		if len(r.pods(t, "balancer")) == 0 {
			t.Run("add-balancer", func(t *testing.T) { withoutFailures(addBalancer)(t, r) })
		}
		run(t, r)
	})
}

// withoutFailures returns a step during which no write may fail, no lease may expire and no watch may end.
func withoutFailures(run func(*testing.T, *release)) func(*testing.T, *release) {
	return func(t *testing.T, r *release) {
		h := r.startHolders(t)
		defer h.write(t)()
		run(t, r)
		r.awaitRollout(t)
		h.awaitEvent(t, r.load.client)
		h.awaitRenewals(t)
	}
}

// addBalancer follows the manual. It also keeps the node from killing a silent proxy, so that only a
// balancer can end its connections.
func addBalancer(t *testing.T, r *release) {
	const values = "balancer.enabled=true,balancer.proxyProtocolFrom={10.244.0.0/16}," +
		"balancer.resources.requests.cpu=40m,balancer.image=holdfast/haproxy:" + imageTag
	if _, err := r.tryHelm(upgrade(values)...); err == nil || !strings.Contains(err.Error(), "balancer.standby=true") {
		t.Fatalf("without the standby step, got the error %v", err)
	}
	r.helm(t, upgrade(values+",balancer.standby=true", "--wait")...)
	r.replacePods(t, "proxy", "balancer.standby=false,proxy.livenessFailures=600")
}

// removeBalancer follows the manual.
func removeBalancer(t *testing.T, r *release) {
	r.replacePods(t, "proxy", "balancer.standby=true")
	r.helm(t, upgrade("balancer.enabled=false", "--wait")...)
}

// replacePods changes values, and checks that this replaces all pods of a workload.
func (r *release) replacePods(t *testing.T, app, values string) {
	t.Helper()
	before := r.pods(t, app)
	r.helm(t, upgrade(values, "--wait")...)
	r.awaitRollout(t)
	if old := survivors(before, r.pods(t, app)); len(old) > 0 {
		t.Errorf("%s has not replaced %v", values, old)
	}
}

// silenceProxy returns a step in which the leases and watches of a proxy's clients must survive its fault.
func silenceProxy(inject fault) func(*testing.T, *release) {
	return func(t *testing.T, r *release) {
		r.awaitBalancedProxies(t)
		proxies, h := r.pods(t, "proxy"), r.startHolders(t)
		writer := r.connectWith(t, grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return r.node.DialContext(ctx, "tcp", proxies[1].Status.PodIP+":2379")
		}))
		defer writer.Close()
		h.awaitEvent(t, writer)

		began := time.Now()
		heal := inject(t, r.cluster, &proxies[0])
		defer heal()
		h.awaitEvent(t, writer)
		delay := time.Since(began)
		t.Log("all watches had the event after", delay.Round(10*time.Millisecond))
		if delay < time.Second {
			t.Error("the fault has affected no watch")
		}
		h.awaitRenewals(t)
	}
}

// awaitBalancedProxies waits until each balancer uses as many proxies as there are.
func (r *release) awaitBalancedProxies(t *testing.T) {
	t.Helper()
	r.await(t, func(context.Context) error {
		want := fmt.Sprint(len(r.pods(t, "proxy")))
		for _, pod := range r.pods(t, "balancer") {
			metrics := r.metrics(t, pod.Status.PodIP+":8404")
			if !strings.Contains(metrics, `haproxy_backend_active_servers{proxy="proxies"} `+want+"\n") {
				return fmt.Errorf("%s does not use %s proxies", pod.Name, want)
			}
		}
		return nil
	})
}

func (r *release) proxiesHost() string { return "db-proxies." + r.name + ".svc" }

// dnsOutage gives the balancers one kind of bad answer after another. By default, HAProxy would forget
// a proxy after 30 s without a valid answer, or as soon as one lacks it.
func dnsOutage(t *testing.T, r *release) {
	r.awaitBalancedProxies(t)
	for _, outage := range []struct {
		addresses []netip.Addr
		err       error
		duration  time.Duration
	}{
		{addresses: r.dns.lookup(r.ctx, r.proxiesHost())[:1], duration: 10 * time.Second}, // from an outdated cache
		{err: errors.New("no answer"), duration: 40 * time.Second},
		{duration: 10 * time.Second}, // no such name
	} {
		restore := r.dns.override(r.proxiesHost(), func() ([]netip.Addr, error) { return outage.addresses, outage.err })
		time.Sleep(outage.duration)
		r.awaitBalancedProxies(t)
		restore()
	}
}

// restartProxies replaces the proxies while each DNS answer is as old as a cache may keep it. Even that
// answer must always list as many ready proxies as there were.
func restartProxies(t *testing.T, r *release) {
	before := r.pods(t, "proxy")
	cached := delayed(dnsCache, func() []netip.Addr { return r.dns.lookup(r.ctx, r.proxiesHost()) })
	defer r.dns.override(r.proxiesHost(), func() ([]netip.Addr, error) { return cached(), nil })()
	r.helm(t, upgrade("proxy.podAnnotations.step=after-"+before[0].Name)...)
	r.await(t, func(context.Context) error {
		pods := r.pods(t, "proxy")
		old, listed := survivors(before, pods), cached()
		usable := slices.DeleteFunc(pods, func(pod corev1.Pod) bool {
			return !isReady(&pod) || !slices.Contains(listed, netip.MustParseAddr(pod.Status.PodIP))
		})
		if len(usable) < len(before) {
			t.Fatalf("DNS lists only %d ready proxies in %v", len(usable), listed)
		}
		if len(old) > 0 {
			return fmt.Errorf("%v still run", old)
		}
		return nil
	})
}

// delayed returns a function that returns the oldest result of lookup that is younger than age. It is
// safe for concurrent use.
func delayed(age time.Duration, lookup func() []netip.Addr) func() []netip.Addr {
	type result struct {
		addresses []netip.Addr
		at        time.Time
	}
	var mu sync.Mutex
	var history []result
	return func() []netip.Addr {
		mu.Lock()
		defer mu.Unlock()
		history = append(history, result{lookup(), time.Now()})
		for time.Since(history[0].at) > age {
			history = history[1:]
		}
		return history[0].addresses
	}
}

func scaleProxies(t *testing.T, r *release) {
	balancers := r.pods(t, "balancer")
	for _, replicas := range []string{"4", "2"} {
		r.helm(t, upgrade("proxy.replicas="+replicas)...)
		r.awaitRollout(t)
		r.awaitBalancedProxies(t)
	}
	if len(survivors(balancers, r.pods(t, "balancer"))) != len(balancers) {
		t.Error("scaling the proxies has restarted a balancer")
	}
}

func restartBalancers(t *testing.T, r *release) {
	r.replacePods(t, "balancer", "balancer.podAnnotations.step=restart")
}
