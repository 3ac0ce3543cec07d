package history

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const (
	copyDetails = `Copies a key to another key, or the keys of a prefix to another prefix.
FROM and TO are prefixes if both end with a slash, or with --prefix.

  holdfast copy /app/config /app/config.old
  holdfast copy /staging/ /production/ --delete-extra` + transferDetails

	moveDetails = `Renames a key or a prefix. Each key is deleted in the transaction that writes its copy.
FROM and TO are prefixes if both end with a slash, or with --prefix.

  holdfast move /app/confg /app/config
  holdfast move /old/ /new/` + transferDetails

	transferDetails = `

It shows what it will do and asks first. It skips keys with a lease, and those that a client writes meanwhile,
and then exits with 4. With --exclude-leased, keys with a lease do not count. Run it again to finish it after an
interruption. "holdfast undo last" takes it back.`
)

type copyCommand struct {
	*options
	*writeFlags

	name                  string
	prefixes, deleteExtra bool
}

// copyOrMove returns the command with one of those names.
func copyOrMove(name, summary, details string) command.Command {
	declare := func(f *pflag.FlagSet) connect.Action {
		m := &copyCommand{options: declareCluster(f), writeFlags: declareWrites(f), name: name}
		f.BoolVar(&m.prefixes, "prefix", false, "Take FROM and TO as prefixes, even if they do not end with a slash.")
		f.BoolVar(&m.deleteExtra, "delete-extra", false, "Delete the keys under TO that FROM lacks.")
		command.NotKeys(f, "") // this --prefix is a switch, and takes no argument as its value
		return m.run
	}
	checkArguments := func(f *pflag.FlagSet) error {
		if f.NArg() != 2 {
			return fmt.Errorf("%s requires two arguments, FROM and TO", name)
		}
		return nil
	}
	return connect.Command(declare, command.Command{
		Name: name, Argument: "FROM TO", Required: "FROM and TO", Usage: "FROM TO [flags]",
		CheckArguments: checkArguments, Summary: summary, Details: details,
	})
}

// transfer validates the arguments and the flags.
func (m *copyCommand) transfer(from, to string) (history.Transfer, error) {
	t := history.Transfer{From: from, To: to, DeleteExtra: m.deleteExtra, Move: m.name == "move"}
	t.OneKey = !m.prefixes && !strings.HasSuffix(from, "/")
	both := showKey([]byte(from)) + " and " + showKey([]byte(to))
	switch {
	case from == "" || to == "":
		return t, command.BadInput("FROM and TO must not be empty")
	case from == to, !t.OneKey && overlap(from, to):
		return t, command.BadInput("%s overlap; %s", both, m.prefixAdvice(from, to))
	case !m.prefixes && strings.HasSuffix(from, "/") != strings.HasSuffix(to, "/"):
		return t, command.BadInput("only one of %s ends with a slash: pass two keys or two prefixes", both)
	case t.OneKey && t.DeleteExtra:
		return t, command.BadInput("--delete-extra needs prefixes; %s", m.prefixAdvice(from, to))
	}
	return t, m.checkLeases()
}

func overlap(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

// prefixAdvice says how to transfer the keys under two names, in a form that the command accepts.
func (m *copyCommand) prefixAdvice(from, to string) string {
	from, to = strings.TrimSuffix(from, "/")+"/", strings.TrimSuffix(to, "/")+"/"
	if overlap(from, to) {
		return fmt.Sprintf("to %s keys between such prefixes, go through a third one", m.name)
	}
	return fmt.Sprintf("for the keys under them, run: holdfast %s %s %s",
		m.name, logging.ShellWord(from), logging.ShellWord(to))
}

func (m *copyCommand) run(ctx context.Context, c connect.Console) error {
	t, err := m.transfer(c.Args[0], c.Args[1])
	if err != nil {
		return err
	}
	return m.open(ctx, c, true, func(s session) error {
		p := m.propose(s, m.name, m.tempDir)
		defer p.close()
		err := p.executeTransfer(ctx, p.plan.AddCopy(ctx, t, nil))
		switch {
		case errors.Is(err, history.ErrNoMatch) && t.OneKey:
			return fmt.Errorf("nothing was changed: %w %s; FROM and TO name single keys; %s",
				err, showKey([]byte(t.From)), m.prefixAdvice(t.From, t.To))
		case errors.Is(err, history.ErrNoMatch):
			return fmt.Errorf("nothing was changed: %w %s", err, showKey([]byte(t.From)))
		case errors.Is(err, history.ErrNotAtomic):
			return fmt.Errorf("nothing was changed: %w, but they are too many, have leases or have just changed; "+
				`run "holdfast copy --delete-extra" first, and then the move without --delete-extra`, err)
		}
		return err
	})
}

// errCompactedMeanwhile replaces a *history.CutError whose usual advice, a backup, does not apply.
var errCompactedMeanwhile = errors.New("the cluster was compacted during the comparison; run the command again")

// executeTransfer is execute for an import, a copy or a move. planErr is the result of making its plan.
func (p *proposal) executeTransfer(ctx context.Context, planErr error) error {
	if _, cut := errors.AsType[*history.CutError](planErr); cut {
		return fmt.Errorf("nothing was changed: %w", errCompactedMeanwhile)
	} else if planErr != nil {
		return p.refusal(planErr)
	}
	return p.execute(ctx)
}
