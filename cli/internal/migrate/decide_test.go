package migrate

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// commandLines returns the commands that can change a migration or a standby. Without --force, a promotion takes a
// subset of the same steps.
func commandLines(standby bool) []string {
	if standby {
		return []string{"standby run", "standby promote --force", "migrate abort"}
	}
	return []string{"migrate run", "migrate cutover", "migrate abort", "migrate abort --force"}
}

// scene is a moment at which two commands are running. Either can be killed, which leaves the world as it is.
type scene struct {
	world
	commands [2]state
	// failed is set once a request has timed out or a check has failed. late is the command whose request is in flight.
	failed bool
	late   *state
	// previous and event say how the scene came about.
	previous *scene
	event    string
}

func (s *scene) String() string {
	if s.previous == nil {
		return fmt.Sprintf("%s in %+v", s.event, s.world)
	}
	return s.previous.String() + "\n" + s.event
}

// blocked reports whether a step continues for as long as the world stays as it is.
func blocked(w world, s *state) bool {
	return s.last == exit || s.last == copyChanges && (w.cutOff || !w.restored) && s.own == fenceOf(w.target().GetState())
}

// successors returns the scenes after one step, one timeout, or one event.
func (s *scene) successors() (all []*scene) {
	add := func(event string, change func(*scene)) {
		next := *s
		next.previous, next.event = s, event
		change(&next)
		all = append(all, &next)
	}
	for _, w := range s.events() {
		add("a client writes, or a lease expires", func(next *scene) { next.world = w })
	}
	if s.late != nil {
		add("the late request arrives", func(next *scene) {
			_ = next.apply(new(*s.late))
			next.late = nil
		})
	}
	for i, c := range s.commands {
		event := []string{"first: ", "second: "}[i] + string(c.last)
		if c.last != exit {
			var after world
			var failures []state
			add(event, func(next *scene) {
				running := c
				if running.err = next.apply(&running); !blocked(s.world, &c) {
					next.commands[i], failures = next.advance(running)
				}
				after = next.world
			})
			for _, failure := range failures {
				if !s.failed {
					add(event+", and fails to "+string(failure.last), func(next *scene) {
						next.world, next.failed, next.commands[i] = after, true, after.next(failure)
					})
				}
			}
		}
		if !s.failed && (c.last == raiseFence || c.last == openTarget) {
			add(event+" times out", func(next *scene) {
				running := c
				running.err, running.openSent = errSilent, c.last == openTarget
				next.failed, next.late, next.commands[i] = true, &c, next.next(running)
			})
		}
	}
	return all
}

// canonical returns a world that no command can distinguish from this one, with a small generation.
func (w world) canonical() world {
	if w.generation > 2 {
		shift := func(g generations) generations {
			earlier := min(g&(1<<w.generation-1), 1)
			return g>>w.generation<<2 | earlier<<1
		}
		w.fences, w.targetFences, w.generation = shift(w.fences), shift(w.targetFences), 2
	}
	w.forced = w.forced && (w.promotedByForce || w.opened && (w.sourceWritable() || w.behind))
	w.expired = w.expired && !w.written
	w.refusal = w.refusal && !w.opened
	return w
}

// explore visits every scene that two commands can reach.
func explore(start world, first, second string, visit func(*scene)) {
	type key struct {
		world
		commands [3]summary
		failed   bool
	}
	seen := map[key]bool{}
	commands := [2]state{start.next(begin(first)), start.next(begin(second))}
	queue := []*scene{{world: start, commands: commands, event: first + " and " + second}}
	for ; len(queue) > 0; queue = queue[1:] {
		visit(queue[0])
		for _, s := range queue[0].successors() {
			k := key{s.world, [3]summary{summarize(&s.commands[0]), summarize(&s.commands[1])}, s.failed}
			if s.late != nil {
				k.commands[2] = summary{last: s.late.last, own: s.late.own}
			}
			// Two copies of "standby run" can take the target from each other without end.
			if !seen[k] && s.generation <= start.generation+4 {
				seen[k] = true
				queue = append(queue, s)
			}
		}
	}
}

// TestEveryState runs each pair of commands in every order of their steps, and does so again in each world that
// killing them can leave.
func TestEveryState(t *testing.T) {
	for _, standby := range []bool{false, true} {
		t.Run(fmt.Sprint("standby=", standby), func(t *testing.T) {
			t.Parallel()
			worlds, scenes := []world{{standby: standby}}, 0
			known := map[world]bool{worlds[0]: true}
			visit := func(s *scene) {
				scenes++
				switch {
				case s.forced:
				case s.sourceWritable() && s.targetWritable():
					t.Fatalf("both sites accept writes:\n%v", s)
				case s.targetWritable() && s.behind, s.sourceWritable() && s.written:
					t.Fatalf("the site that accepts writes lacks one:\n%v", s)
				case s.restored && s.opened:
					t.Fatalf("the target was opened for a source with another history:\n%v", s)
				}
				w := s.canonical()
				for _, w.cutOff = range []bool{false, standby} {
					for _, w.restored = range []bool{s.restored, s.restored || w.generation > 0} {
						// Once the target is open, the source's history no longer matters.
						if w.restored = w.restored && !w.opened; !known[w] {
							known[w] = true
							worlds = append(worlds, w)
						}
					}
				}
			}
			lines := commandLines(standby)
			for n := 0; n < len(worlds); n++ {
				for i, first := range lines {
					for _, second := range lines[i:] {
						explore(worlds[n], first, second, visit)
					}
				}
				if !worlds[n].cutOff {
					checkAdvice(t, worlds[n])
					checkFailures(t, worlds[n])
				}
			}
			t.Logf("%d worlds, %d scenes", len(worlds), scenes)
			for name, reached := range map[string]func(world) bool{
				"both writable":    func(w world) bool { return w.sourceWritable() && w.targetWritable() },
				"neither writable": func(w world) bool { return !w.sourceWritable() && !w.targetWritable() },
				"refused":          func(w world) bool { return w.refusal },
				"retired":          func(w world) bool { return w.sourceWritable() && w.targetFences != 0 },
			} {
				require.True(t, slices.ContainsFunc(worlds, reached), name)
			}
		})
	}
}

// runAlone runs a command until it ends, copies or guards, and returns its error.
func runAlone(w *world, line string) error { return finish(w, begin(line)) }

// finish is runAlone for a command that has begun.
func finish(w *world, s state) error {
	for s = w.next(s); ; s = w.next(s) {
		if s.last == exit || s.last == pauseGuard {
			return s.result
		}
		if s.err = w.apply(&s); s.last == copyChanges && !w.restored {
			return nil
		}
	}
}

// checkFailures requires that a command which runs alone ends with an error, whichever of its checks fails.
func checkFailures(t *testing.T, start world) {
	t.Helper()
	for _, line := range append(commandLines(start.standby), "migrate status") {
		w := start
		for s := begin(line); s.last != exit && s.last != pauseGuard && s.last != copyChanges; {
			var failures []state
			s, failures = w.advance(s)
			for _, failure := range failures {
				require.Error(t, finish(new(w), failure), "%q fails to %s in %+v", line, failure.last, start)
			}
			s.err = w.apply(&s)
		}
	}
}

var advice = regexp.MustCompile(`"holdfast ((?:migrate|standby) (?:run|cutover|abort|promote))"|add (--force)`)

// checkAdvice follows the advice in each refusal, and requires that it leaves one site writable.
func checkAdvice(t *testing.T, start world) {
	t.Helper()
	lines := append(commandLines(start.standby), "migrate status")
	if start.standby {
		lines = append(lines, "standby promote", "migrate cutover")
	}
	for _, line := range lines {
		refused := start
		err := runAlone(&refused, line)
		for _, match := range advice.FindAllStringSubmatch(fmt.Sprint(err), -1) {
			advised, w := match[1], refused
			if match[2] != "" {
				advised = line + " --force"
			}
			if w.standby {
				advised = strings.Replace(advised, "migrate run", "standby run", 1)
			}
			context := fmt.Sprintf("%q, as %q advises in %+v: %v", advised, line, start, err)
			// An abort must refuse to lose a write, so the message needs another way out.
			if advised == "migrate abort" && !w.promotedByForce && (w.written || w.expired && w.behind && w.forced) {
				require.Contains(t, err.Error(), ", or ", context)
				continue
			}
			require.NoError(t, runAlone(&w, advised), context)
			require.True(t, w.sourceWritable() != w.targetWritable() || match[2] != "", context)
		}
	}
}

func TestAStepWithoutACaseIsNotRun(t *testing.T) {
	require.Panics(t, func() { _ = new(executor).perform(t.Context(), &state{last: "a new step"}) })
}

func TestCallsDoNotNest(t *testing.T) {
	nesting := func(s *state) plan { return s.call(endWithError, endWithError) }
	require.Panics(t, func() { new(state).call(nesting, endWithError) })
}
