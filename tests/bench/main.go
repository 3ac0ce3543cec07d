package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/impair"
)

func main() {
	impair.Main()
	if len(os.Args) > 1 && os.Args[1] == execOnCommand {
		fmt.Fprintln(os.Stderr, "bench:", execOn(os.Args[2:]))
		os.Exit(1)
	}
	if len(os.Args) > 1 && os.Args[1] == floorCommand {
		fmt.Fprintln(os.Stderr, "bench:", serveFloor(context.Background(), os.Args[2:]))
		os.Exit(1)
	}
	if len(os.Args) > 1 && os.Args[1] == floodCommand {
		fmt.Fprintln(os.Stderr, "bench:", flood(context.Background(), os.Args[2:], os.Stdout))
		os.Exit(1)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C exits immediately, and the kernel kills the servers
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// settings holds the parsed flags.
type settings struct {
	row          *regexp.Regexp
	systems      []string
	without      []string
	against      []string // directories with other builds of Holdfast
	runs         int
	measured     time.Duration
	warmup       time.Duration
	connections  int // 0: use the row's value
	eventSeconds float64
	largeGB      float64
	replaceGB    float64
	heldGB       float64
	recording    string
	bin          string
	data         string
	tmpfs        string
	limits       []int  // in MiB, rising
	cgroup       string // empty: see cgroupParent
	profileTo    string // empty: no profiles
	traced       bool   // save execution traces instead of profiles
	out          string
	chartTo      string // empty: no chart
	pin          bool
	serverCPU    int
	loadCPU      int
	list         bool
	verbose      bool
	faults       faultSettings
	// via is not a flag: it maps nodes to the ports of the relays that lead to their peer ports.
	via map[string]int
	// limitMiB is not a flag: leastLimit sets it to the memory limit of each process.
	limitMiB int
	// tls is not a flag: start sets it for the layout of a row that uses TLS.
	tls *runner.Credentials
}

func parse(args []string, stderr io.Writer) (settings, error) {
	var s settings
	set := flag.NewFlagSet("bench", flag.ContinueOnError)
	set.SetOutput(stderr)
	root, err := framework.Root()
	if err != nil {
		return s, err
	}
	row := set.String("row", "", "regular expression that must match a row's whole name (default all rows)")
	systems := set.String("systems", strings.Join(allSystems(), ","),
		"comma-separated systems to measure, on the rows that support them")
	without := set.String("without", "", "split-system processes to leave out, such as hub1,hub2; for diagnosis only")
	against := set.String("against", "",
		"directories with other builds of Holdfast; each runs right after the current build")
	limits := set.String("limits", defaultLimits, "comma-separated memory limits in MiB, among which the limit rows search")
	seconds := set.Float64("seconds", 5, "measured seconds per run")
	set.Float64Var(&s.eventSeconds, "event-seconds", 0, "least measured seconds of the scale-events rows")
	warmup := set.Float64("warmup", 1, "seconds of load before measurement starts")
	set.IntVar(&s.runs, "runs", 5, "runs of each row on each system")
	set.IntVar(&s.connections, "connections", 0, "number of client connections (default set by the row)")
	set.Float64Var(&s.largeGB, "large-gb", 10, "size of the database in the row large")
	set.Float64Var(&s.replaceGB, "replace-gb", 1, "size of the database in the rows replace-idle and replace-put")
	set.Float64Var(&s.heldGB, "held-gb", 30, "size of the values in the row large-compressed")
	set.StringVar(&s.recording, "recording", filepath.Join(root, "bin", "recording.jsonl"), "history of a Kubernetes control plane, from make recording")
	set.StringVar(&s.bin, "bin", filepath.Join(root, "bin"), "directory that contains the programs")
	set.StringVar(&s.data, "data", "", "directory for the servers' data (default the temporary directory)")
	set.StringVar(&s.tmpfs, "tmpfs", "/dev/shm", "directory on a tmpfs, for rows that keep their data in memory")
	set.StringVar(&s.cgroup, "cgroup", "",
		"directory of the cgroup in which rows create theirs (default this program's, or its parent in cgroup v2)")
	set.StringVar(&s.out, "out", filepath.Join(root, "bench-results.jsonl"), "file to which results are appended")
	set.StringVar(&s.profileTo, "profile", "", "directory for the servers' CPU and allocation profiles; profiling affects the results")
	set.BoolVar(&s.traced, "trace", false, "with -profile, save execution traces instead")
	set.StringVar(&s.chartTo, "chart", "", "SVG file for a chart of the scale rows, or else of CPU time per operation")
	set.BoolVar(&s.pin, "pin", true, "pin the servers to one CPU and the load generator to another")
	set.IntVar(&s.serverCPU, "server-cpu", 0, "CPU for the servers")
	set.IntVar(&s.loadCPU, "load-cpu", 1, "CPU for the load generator")
	set.BoolVar(&s.list, "list", false, "list the rows and exit")
	set.BoolVar(&s.verbose, "v", false, "print the servers' output")
	s.faults.declare(set)
	if err := set.Parse(args); err != nil {
		return s, err
	}
	if set.NArg() > 0 {
		return s, fmt.Errorf("unexpected argument %q", set.Arg(0))
	}
	// Match the whole name, so that put-1 does not select put-1000.
	if s.row, err = regexp.Compile("^(?:" + cmp.Or(*row, ".*") + ")$"); err != nil {
		return s, fmt.Errorf("-row: %w", err)
	}
	if s.limits, err = parseLimits(*limits); err != nil {
		return s, err
	}
	s.systems, s.without, s.against = fields(*systems), fields(*without), fields(*against)
	for i := range s.against {
		if s.against[i], err = filepath.Abs(s.against[i]); err != nil {
			return s, err
		}
	}
	s.measured, s.warmup = inSeconds(*seconds), inSeconds(*warmup)
	return s, errors.Join(s.check(), s.faults.check())
}

func (s settings) check() error {
	if s.runs < 1 || s.measured <= 0 || min(s.largeGB, s.replaceGB, s.heldGB) < 0.001 || s.warmup < 0 || s.connections < 0 {
		return errors.New("-runs, -seconds, -replace-gb, -held-gb and -large-gb must be positive, and -warmup and -connections must not be negative")
	}
	for _, name := range s.systems {
		if _, err := systemNamed(name); err != nil {
			return err
		}
	}
	return nil
}

func fields(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

func inSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// run measures the selected rows in sequence and prints the comparison.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	s, err := parse(args, stderr)
	if err != nil {
		return err
	}
	chosen := chooseRows(s.row)
	if s.list || len(chosen) == 0 {
		for _, r := range rows() {
			_, _ = fmt.Fprintf(stdout, "%-28s %s\n", r.name, r.about)
		}
		if len(chosen) == 0 {
			return fmt.Errorf("no row matches %v", s.row)
		}
		return nil
	}
	if err := checkPrograms(s, chosen); err != nil {
		return err
	}
	if s.pin {
		if err := pinSelf(s.loadCPU); err != nil {
			return fmt.Errorf("pin the load generator to CPU %d (use -pin=false to disable pinning): %w", s.loadCPU, err)
		}
	}
	return compare(ctx, s, chosen, stdout, stderr)
}

// compare takes the measurements. After an error, it still prints the results so far.
func compare(ctx context.Context, s settings, chosen []row, stdout, stderr io.Writer) (err error) {
	file, err := os.OpenFile(s.out, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("results: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	var results []result
	defer func() { writeTable(stdout, results) }()
	var possible []row
	for _, r := range chosen {
		if r.tmpfs && !isTmpfs(s.tmpfs) {
			_, _ = fmt.Fprintf(stdout, "%-24s skipped: %s is not a tmpfs (set -tmpfs=DIR)\n", r.name, s.tmpfs)
			continue
		}
		if _, err := os.Stat(s.recording); r.recorded && err != nil {
			_, _ = fmt.Fprintf(stdout, "%-24s skipped: %v (run make recording, or set -recording=FILE)\n", r.name, err)
			continue
		}
		if r.ownVolumes {
			if err := checkVolumes(ctx, s.tmpfs); err != nil {
				_, _ = fmt.Fprintf(stdout, "%-24s skipped: %v\n", r.name, err)
				continue
			}
		}
		possible = append(possible, r)
	}
	limits := map[[2]string]int{} // the latest result of each limit row and build
	for _, t := range trials(possible, s.systems, s.runs) {
		for _, b := range s.builds(t.system) {
			var got result
			if key := [2]string{t.row.name, b.label}; t.row.limited {
				got, err = leastLimit(ctx, b.settings, t, limits[key], stderr)
				limits[key] = got.LimitMiB
			} else {
				got, err = measure(ctx, b.settings, t.row, t.system, t.run, stderr)
			}
			if err != nil {
				return fmt.Errorf("%s, %s, run %d: %w", t.row.name, b.label, t.run, err)
			}
			got.System = b.label
			if err := got.writeLine(file); err != nil {
				return err
			}
			_, _ = fmt.Fprintln(stdout, got)
			results = append(results, got)
		}
	}
	if s.chartTo == "" {
		return nil
	}
	return os.WriteFile(s.chartTo, []byte(cmp.Or(scalingChart(results), chart(results))), 0o644)
}

// build is one set of programs for a system, with its name in the results.
type build struct {
	label    string
	settings settings
}

// builds returns the current build of a system, followed by those of -against as SYSTEM@FOLDER.
func (s settings) builds(system string) []build {
	all := []build{{system, s}}
	if system == standalone || system == split {
		for _, s.bin = range s.against {
			all = append(all, build{system + "@" + filepath.Base(s.bin), s})
		}
	}
	return all
}
