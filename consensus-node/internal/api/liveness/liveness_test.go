package liveness_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/liveness"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// TestTranscripts plays leaderships, heartbeats and decisions at given instants; each decision is applied.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		detector, view := liveness.New(timing.Model{}), &feedv1.View{}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			t.Helper()
			var at int
			d.ScanArgs(t, "at-ms", &at)
			now := time.Duration(at) * time.Millisecond
			switch d.Cmd {
			case "start":
				var election uint32
				d.ScanArgs(t, "election-ms", &election)
				detector = liveness.New(timing.OfMilliseconds(0, election))
			case "lead":
				detector.Lead(now)
			case "inherit":
				var since int
				d.ScanArgs(t, "since-ms", &since)
				detector.Inherit(time.Duration(since) * time.Millisecond)
			case "follow":
				detector.Follow()
			case "heartbeat":
				instance := scanInstance(t, d)
				detector.Heartbeat(now, instance, d.HasArg("leave"))
				if d.HasArg("reachable") || d.HasArg("unreachable") {
					detector.Reached(instance, d.HasArg("reachable"))
				}
				if trip := 0; d.MaybeScanArgs(t, "trip-ms", &trip) {
					detector.Measured(instance, time.Duration(trip)*time.Millisecond)
				}
			case "disconnected":
				detector.Disconnected(scanInstance(t, d), now)
			case "connected":
				detector.Connected(scanInstance(t, d))
			case "lasts":
				return fmt.Sprintln(detector.Lasts(now, view))
			case "decide":
				change := detector.Decide(now, view)
				if change == nil {
					return "no change\n"
				}
				view = &feedv1.View{Epoch: change.GetFromEpoch() + 1, Instances: change.GetInstances(), Departed: change.GetDeparted()}
				return describe(view)
			default:
				d.Fatalf(t, "unknown command %q", d.Cmd)
			}
			return ""
		})
	})
}

func scanInstance(t *testing.T, d *datadriven.TestData) *feedv1.Instance {
	t.Helper()
	instance := &feedv1.Instance{}
	d.ScanArgs(t, "name", &instance.Name)
	d.ScanArgs(t, "incarnation", &instance.Incarnation)
	d.MaybeScanArgs(t, "address", &instance.Address)
	return instance
}

func describe(view *feedv1.View) string {
	var b strings.Builder
	fmt.Fprintf(&b, "epoch %d\n", view.GetEpoch())
	for _, i := range view.GetInstances() {
		fmt.Fprintf(&b, "  %s incarnation %d", i.GetName(), i.GetIncarnation())
		if i.GetAddress() != "" {
			fmt.Fprintf(&b, " at %s", i.GetAddress())
		}
		b.WriteString("\n")
	}
	for _, d := range view.GetDeparted() {
		fmt.Fprintf(&b, "  departed %s incarnation %d released %t\n", d.GetName(), d.GetIncarnation(), d.GetReleased())
	}
	return b.String()
}
