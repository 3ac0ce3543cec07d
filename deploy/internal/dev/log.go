package dev

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
)

// warningsMax limits the warnings that one run prints.
const warningsMax = 50

// recordStart matches the level and the message of a log line, as JSON or as the pairs of --log-format=console.
var recordStart = regexp.MustCompile(`\blevel(?:=|":")(\w+).*?\bmsg(?:=|":)("(?:[^"\\]|\\.)*"|\S+)`)

// warnings prints the members' warnings and errors, each message once. The guard cannot learn the command's
// exit code, and its caller does not wait for the guard, so they are printed as they occur.
type warnings struct {
	out io.Writer

	mu   sync.Mutex
	all  bool // otherwise only those about flags
	seen map[string]bool
}

// showAll turns the warnings that are not about flags on or off. Members that start or stop together warn
// about each other.
func (w *warnings) showAll(on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all = on
}

// add takes one line of a member's log.
func (w *warnings) add(member string, line []byte) {
	record := recordStart.FindSubmatch(line)
	if record == nil {
		return
	}
	level, message := string(record[1]), strings.TrimPrefix(string(record[2]), `"`)
	if level == "info" || level == "debug" || strings.HasPrefix(message, "--unsafe-no-fsync ") { // dev sets that itself
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.all && !strings.HasPrefix(message, "--") || w.seen[message] || len(w.seen) == warningsMax {
		return
	}
	w.seen[message] = true
	fmt.Fprintf(w.out, "%s | %s\n", member, line)
	if len(w.seen) == warningsMax {
		fmt.Fprintln(w.out, "holdfast: further warnings are only in the members' logs")
	}
}

// memberLog writes the log of one run of a member to its file, and passes each line to warnings.
type memberLog struct {
	name     string
	file     *os.File
	warnings *warnings
	rest     []byte // an incomplete line
}

// Write never fails, because a lost log must not stop the member.
func (l *memberLog) Write(data []byte) (int, error) {
	_, _ = l.file.Write(data)
	l.rest = append(l.rest, data...)
	for {
		line, rest, complete := bytes.Cut(l.rest, []byte("\n"))
		if !complete {
			return len(data), nil
		}
		l.warnings.add(l.name, line)
		l.rest = rest
	}
}
