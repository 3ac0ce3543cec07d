package process

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/spf13/pflag"
	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// The targets of --log-outputs that are not files.
const (
	toDefault = "default"
	toStderr  = "stderr"
	toStdout  = "stdout"
	toJournal = "systemd/journal"
)

// logSettings are etcd's flags for the format and destination of logs.
type logSettings struct {
	targets, rotation string
	format            *config.Choice
	formatGiven       bool
	rotate            bool
	// unrotated is the file that should be rotated and cannot be, once it has been opened.
	unrotated string
}

func (s *logSettings) declare(set *config.Set) {
	s.format = config.NewChoice("json", "console")
	set.Group("Logging", func(f *pflag.FlagSet) {
		f.StringVar(&s.targets, "log-outputs", toDefault, "Comma-separated log targets: stderr (the default), stdout, systemd/journal or file paths.")
		f.Var(s.format, "log-format", "Format of log lines; console writes key=value pairs. If it is not set, a terminal gets short lines.")
		f.BoolVar(&s.rotate, "enable-log-rotation", false, "Rotate the one file in --log-outputs.")
		f.StringVar(&s.rotation, "log-rotation-config-json", `{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}`,
			"Rotation settings: maxsize in MB, maxage in days and maxbackups (0: no limit), localtime in file names, and compress with gzip.")
	})
}

// openLogs returns the outputs for the log. stdout and stderr are the process's. Errors are of kind failure.Config.
func (p *Process) openLogs(s *logSettings, stdout, stderr *output) (outputs []*output, _ error) {
	files := 0
	for _, target := range s.list() {
		switch target {
		case toStderr:
			outputs = append(outputs, stderr)
		case toStdout:
			outputs = append(outputs, stdout)
		case toJournal:
			if !journal.Enabled() {
				return nil, failure.New(failure.Config, "--log-outputs has systemd/journal, but journald is not running")
			}
			outputs = append(outputs, asOutput(journalWriter{}))
		default:
			file, err := s.openFile(target)
			if err != nil {
				return nil, failure.Wrap(failure.Config, fmt.Sprintf("cannot log to %q of --log-outputs", target), err)
			}
			p.logFiles = append(p.logFiles, file)
			outputs = append(outputs, asOutput(file))
			files++
		}
	}
	if s.rotate && files != 1 {
		return nil, failure.New(failure.Config, "--enable-log-rotation needs exactly one file in --log-outputs")
	}
	return outputs, nil
}

// list returns the distinct targets.
func (s *logSettings) list() (targets []string) {
	for target := range strings.SplitSeq(s.targets, ",") {
		target = strings.TrimSpace(target)
		if lower := strings.ToLower(target); slices.Contains([]string{toStderr, toStdout, toJournal}, lower) {
			target = lower
		} else if lower == toDefault || lower == "" {
			target = toStderr
		}
		if !slices.Contains(targets, target) {
			targets = append(targets, target)
		}
	}
	return targets
}

func (s *logSettings) openFile(path string) (io.WriteCloser, error) {
	if !s.rotate {
		return os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640) //nolint:gosec // a log shipper in the group must read it
	}
	rotation := &lumberjack.Logger{}
	if err := json.Unmarshal([]byte(s.rotation), rotation); err != nil {
		return nil, fmt.Errorf("--log-rotation-config-json is invalid: %w", err)
	}
	if min(rotation.MaxSize, rotation.MaxAge, rotation.MaxBackups) < 0 {
		return nil, errors.New("--log-rotation-config-json has a negative number")
	}
	rotation.Filename = path
	file, rotated, err := logging.OpenFile(rotation, 0)
	if !rotated {
		s.unrotated = path
	}
	return file, err
}

// journalWriter sends each line to journald with the priority of its level.
type journalWriter struct{}

func (journalWriter) Write(line []byte) (int, error) {
	return len(line), journal.Send(string(bytes.TrimSpace(line)), priorityOf(line), nil)
}

// priorityOf reads the level of a line in either format. Only the time precedes it.
func priorityOf(line []byte) journal.Priority {
	_, level, _ := bytes.Cut(line, []byte("level"))
	for name, priority := range map[string]journal.Priority{"debug": journal.PriDebug, "info": journal.PriInfo, "warn": journal.PriWarning} {
		if bytes.HasPrefix(bytes.TrimLeft(level, `":=`), []byte(name)) {
			return priority
		}
	}
	return journal.PriErr
}
