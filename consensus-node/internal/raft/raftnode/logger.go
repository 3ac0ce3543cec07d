package raftnode

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
)

// raftPanic carries Raft's panic message, so that Run can return an error instead of crashing the
// process.
type raftPanic struct{ text string }

// raftLogger adapts Raft's logger to slog. Under failures Raft logs once per message or proposal,
// so each format is limited to linesPerSecond and the suppressed lines are counted.
type raftLogger struct {
	out *slog.Logger

	mu     sync.Mutex
	second time.Time
	lines  map[string]int // per format, in this second
}

const linesPerSecond = 8

var _ raft.Logger = (*raftLogger)(nil)

func newRaftLogger(out *slog.Logger) *raftLogger {
	return &raftLogger{out: out.With("part", "raft"), lines: map[string]int{}}
}

func (l *raftLogger) log(level slog.Level, format string, args ...any) {
	if !l.out.Enabled(context.Background(), level) || !l.admit(format) {
		return
	}
	l.out.Log(context.Background(), level, fmt.Sprintf(format, args...))
}

func (l *raftLogger) admit(format string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); now.Sub(l.second) >= time.Second {
		l.second = now
		left := 0
		for _, n := range l.lines {
			left += max(0, n-linesPerSecond)
		}
		clear(l.lines)
		if left > 0 {
			l.out.Info("raft log messages suppressed", "count", left)
		}
	}
	l.lines[format]++
	return l.lines[format] <= linesPerSecond
}

func (l *raftLogger) Debug(v ...any)            { l.log(slog.LevelDebug, "%s", fmt.Sprint(v...)) }
func (l *raftLogger) Debugf(f string, v ...any) { l.log(slog.LevelDebug, f, v...) }
func (l *raftLogger) Info(v ...any)             { l.log(slog.LevelInfo, "%s", fmt.Sprint(v...)) }
func (l *raftLogger) Infof(f string, v ...any) {
	level := slog.LevelInfo
	if strings.HasPrefix(f, "entry at index") {
		level = slog.LevelDebug // a stale log response, which is normal under load
	}
	l.log(level, f, v...)
}

func (l *raftLogger) Warning(v ...any) { l.log(slog.LevelWarn, "%s", fmt.Sprint(v...)) }
func (l *raftLogger) Warningf(f string, v ...any) {
	level := slog.LevelWarn
	if strings.Contains(f, "cannot campaign at term") {
		level = slog.LevelDebug // normal at a start; the member campaigns again after applying its log
	}
	l.log(level, f, v...)
}
func (l *raftLogger) Error(v ...any)            { l.log(slog.LevelError, "%s", fmt.Sprint(v...)) }
func (l *raftLogger) Errorf(f string, v ...any) { l.log(slog.LevelError, f, v...) }
func (l *raftLogger) Fatal(v ...any)            { panic(raftPanic{fmt.Sprint(v...)}) }
func (l *raftLogger) Fatalf(f string, v ...any) { panic(raftPanic{fmt.Sprintf(f, v...)}) }
func (l *raftLogger) Panic(v ...any)            { panic(raftPanic{fmt.Sprint(v...)}) }
func (l *raftLogger) Panicf(f string, v ...any) { panic(raftPanic{fmt.Sprintf(f, v...)}) }

// logLeaderChange logs what raft.Node does and raft.RawNode does not. Log parsers for etcd count these lines.
func logLeaderChange(out *slog.Logger, self, from, to, term uint64) {
	change := fmt.Sprintf("changed leader from %x to %x", from, to)
	if from == raft.None {
		change = fmt.Sprintf("elected leader %x", to)
	} else if to == raft.None {
		change = fmt.Sprintf("lost leader %x", from)
	}
	out.With("part", "raft").Info(fmt.Sprintf("raft.node: %x %s at term %d", self, change, term))
}
