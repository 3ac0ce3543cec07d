package robustness

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var (
	durationFlag = flag.Duration("duration", 0, "how long faults happen, for each system; 0 plays a fixed number")
	seedFlag     = flag.Uint64("seed", 0, "seed of the faults and the clients; 0 takes HOLDFAST_SEED, else 1, or a new one with -duration")
	systemFlag   = flag.String("system", "standalone,split", "which of standalone, split and etcd")
	secureFlag   = flag.Bool("secure", false, "run every system with mutual TLS and authentication")
	onlyFlag     = flag.String("only", "", "only these faults (kill-leader,pause), or scenarios of TestAvailability (killed:*)")
	clustersFlag = flag.Int("clusters", 1, "how many clusters of each system TestAvailability runs side by side")
	configFlag   = flag.String("config", "", "choices that TestAvailability does not draw, for example voters=5,tls=on or plain,distance=far")

	powerLossRoundsFlag = flag.Int("power-loss-rounds", 1, "how often the power fails during each activity")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if timed() && *durationFlag <= 0 || *clustersFlag <= 0 || *powerLossRoundsFlag <= 0 {
		fmt.Fprintln(os.Stderr, "-duration, -clusters and -power-loss-rounds must be positive, or nothing is tested")
		os.Exit(2)
	}
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdutl")...))
}

// timed reports whether -duration asks for a long run.
func timed() (given bool) {
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "duration" })
	return given
}

func seed(t *testing.T) uint64 {
	t.Helper()
	return framework.Seed(t, *seedFlag)
}
