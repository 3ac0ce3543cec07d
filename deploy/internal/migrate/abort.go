package migrate

import (
	"context"
	"errors"
	"fmt"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// abort is "migrate abort".
func (m *migrator) abort(ctx context.Context) error {
	matches, result := fence.ofMigration, "The source accepts writes. The target was not asked; make sure that it stays stopped."
	var state *migrationv1.State
	if !m.force {
		claim, err := m.closeTarget(ctx)
		if err != nil {
			return fmt.Errorf("%w; no fence was lifted, because the target may accept writes: "+
				"to discard the target and all that was written to it, stop it and add --force", err)
		}
		own := claim.fence()
		state, matches = claim.last.GetState(), func(f fence) bool { return f.before(own) }
		result = `The source accepts writes and the target does not. "holdfast migrate run" continues the migration.`
	}
	remaining, err := within(ctx, m, "source", func(ctx context.Context) ([]fence, error) { return m.lift(ctx, matches) })
	if err != nil {
		return fmt.Errorf(`%w; it may still be fenced: run "holdfast migrate abort" again`, err)
	}
	if err := foreignAlarm(remaining, state); err != nil {
		return err
	}
	if len(remaining) > 0 {
		return errors.New("another cutover has fenced the source since this command began")
	}
	_, err = fmt.Fprintln(m.stdout, result)
	return err
}

// closeTarget cancels any cutover in progress, and undoes a finished one if the target allows that.
func (m *migrator) closeTarget(ctx context.Context) (*claim, error) {
	if _, _, err := m.contact(ctx); err != nil {
		return nil, err
	}
	return within(ctx, m, "target", func(ctx context.Context) (*claim, error) {
		return m.target.seize(ctx, migrationv1.Purpose_PURPOSE_UNSPECIFIED, true)
	})
}
