// Package backup implements `holdfast backup`. Its subpackages do the work:
//
//   - segment encodes the stored objects, and bucket stores them.
//   - archive is their layout, with the exclusion of a second writer and the retention.
//   - export writes a cluster's history, which package follow delivers.
//   - replay restores and verifies.
package backup

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
	"github.com/holdfastdb/holdfast/cli/internal/backup/bucket"
	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Command returns the backup command with its subcommands. The package of history and undo supplies the two that
// work on keys: the half of "backup restore" that has --prefix, and "backup log".
func Command(declarePrefix func(*pflag.FlagSet) PrefixRestore, log command.Command) command.Command {
	const summary = "Back up a cluster continuously and restore any revision."
	return command.Command{Name: "backup", Summary: summary, Commands: []command.Command{
		verb("run", "Copy every change of a cluster to a directory or to S3-compatible storage.", declareRun),
		verb("restore", "Write a snapshot file for a revision or time, or put a prefix back into a cluster.",
			func(f *pflag.FlagSet) connect.Action { return declareRestore(f, declarePrefix(f)) }),
		verb("list", "List the revisions and times that a backup can restore.", declareList),
		log,
		verb("verify", "Replay a backup and compare its hashes.", declareVerify),
		verb("keygen", "Create a key file for encrypted backups.", declareKeygen),
	}}
}

func verb(name, summary string, declare func(*pflag.FlagSet) connect.Action) command.Command {
	return connect.Command(declare, command.Command{Name: name, Summary: summary})
}

// Location holds the flags that name an archive.
type Location struct{ flag, url, keyFile string }

// DeclareLocation declares the flag with the given name, and --encryption-key-file.
func DeclareLocation(f *pflag.FlagSet, flag string) *Location {
	l := &Location{flag: flag}
	f.StringVar(&l.url, flag, "", "The backup's `bucket`: a directory, file:///PATH, or s3://BUCKET/PREFIX?endpoint=URL&region=NAME. "+
		"S3 credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.")
	f.StringVar(&l.keyFile, "encryption-key-file", "", "Key `file` from \"holdfast backup keygen\". Its first key encrypts, and all of its keys decrypt.")
	return l
}

func declareTempDir(f *pflag.FlagSet) *string {
	dir := f.String("temp-dir", "",
		"Existing `directory` for temporary copies of the database. Defaults to TMPDIR or /tmp.")
	command.Mark(f, command.LocalPath, "temp-dir")
	return dir
}

// checkDirectory returns an error for a directory that was probably meant as a URL. Earlier releases wrote to
// such a directory, so one that exists can be read.
func (l *Location) checkDirectory() error {
	if strings.Contains(l.url, "://") || !command.LooksLikeURL(l.url) {
		return nil
	}
	const problem = "--%s looks like a mistyped or unsupported URL: use s3://BUCKET/PREFIX, or start a directory with ./"
	switch _, err := os.Stat(l.url); {
	case err != nil:
		return command.BadInput(problem, l.flag)
	case l.flag == "to":
		return command.BadInput(problem+"; a local directory has that name, and --from still reads it", l.flag)
	}
	return nil
}

func (l *Location) open() (*archive.Archive, error) {
	if l.url == "" {
		return nil, command.BadInput("--%s is required", l.flag)
	}
	if err := l.checkDirectory(); err != nil {
		return nil, err
	}
	b, err := bucket.Open(l.url, os.Getenv)
	if err != nil {
		return nil, command.BadInput("--%s: %v", l.flag, err)
	}
	keys, err := segment.LoadKeys(l.keyFile)
	if err != nil {
		return nil, command.BadInput("--encryption-key-file: %v", err)
	}
	return &archive.Archive{Bucket: b, Keys: keys}, nil
}

// Replayer opens the archive for reading.
func (l *Location) Replayer(c connect.Console) (*replay.Replayer, error) {
	a, err := l.open()
	return &replay.Replayer{Archive: a, Logger: c.Logger, Reporter: c.Reporter}, err
}

func declareKeygen(f *pflag.FlagSet) connect.Action {
	output := f.String("output", "", "New key `file`. Keep a copy outside the cluster: without it the backup cannot be read.")
	command.Mark(f, command.LocalPath, "output")
	return func(context.Context, connect.Console) error {
		if *output == "" {
			return command.BadInput("--output is required")
		}
		key, err := segment.NewKey()
		if err != nil {
			return err
		}
		file, err := os.OpenFile(*output, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = file.WriteString(key)
		return errors.Join(err, file.Sync(), file.Close())
	}
}
