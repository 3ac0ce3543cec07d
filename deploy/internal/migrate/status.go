package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

const bothWritable = "both sides accept writes, because the fence was lifted after the cutover or has no effect: " +
	`stop the source, or undo the cutover with "holdfast migrate abort"`

// report is the output of "migrate status". A side that was not asked or did not answer is nil.
type report struct {
	Phase  string        `json:"phase"`
	Source *sourceReport `json:"source,omitempty"`
	Target *targetReport `json:"target,omitempty"`
	// Lag is the number of revisions that the target lacks. It is nil after the cutover.
	Lag *int64 `json:"lag,omitempty"`
}

type sourceReport struct {
	Revision int64 `json:"revision"`
	Writable bool  `json:"writable"`
}

type targetReport struct {
	Revision int64 `json:"revision"`
	Writable bool  `json:"writable"`
	Keys     int64 `json:"keys"`
	Leases   int64 `json:"leases"`
	Users    int64 `json:"users"`
}

// phaseOf returns the phase of the migration. source is nil if it is not known.
func phaseOf(source *sourceReport, target *migrationv1.ImportResponse) string {
	switch state := target.GetState(); {
	case target == nil:
		return "unknown"
	case state == nil:
		return "not started"
	case state.GetFinished() != nil:
		return "finished"
	case state.GetClaim().GetPurpose() == migrationv1.Purpose_PURPOSE_CUTOVER:
		return "cutover"
	case !complete(target):
		return "copying"
	case target.GetRevision() == 1 && source != nil && source.Revision > 1: // the first snapshot was empty, or an older release took it
		return "copying"
	}
	return "following"
}

// status is "migrate status". It prints what it could read even if it returns an error.
func (m *migrator) status(ctx context.Context) error {
	target, err := within(ctx, m, "target", m.target.status)
	r, state := report{}, target.GetState()
	retired := false
	if err == nil {
		retired, err = m.retired(ctx, target)
	}
	if err == nil {
		r.Target = &targetReport{
			Revision: target.GetRevision(), Writable: state == nil || state.GetFinished() != nil && !retired,
			Keys: target.GetKeys(), Leases: target.GetLeases(), Users: target.GetUsers(),
		}
	}
	if m.source != nil {
		var sourceErr error
		if r.Source, sourceErr = m.reportSource(ctx, state); err == nil {
			err = sourceErr
		}
	}
	if r.Phase = phaseOf(r.Source, target); retired {
		r.Phase = "aborted"
	}
	if err == nil {
		err = m.explain(m.checkFollowable(ctx, target))
	}
	if errors.Is(err, follow.ErrDiverged) {
		r.Phase = "refused"
	} else if r.Source != nil && r.Target != nil {
		if state.GetFinished() == nil {
			r.Lag = new(max(r.Source.Revision-r.Target.Revision, 0))
		}
		switch {
		case !r.Source.Writable && retired:
			err = errors.New(`neither side accepts writes: run "holdfast migrate abort" to lift the source's fence, or "etcdctl alarm disarm" on the target to open it`)
		case !r.Source.Writable && !r.Target.Writable:
			err = errors.New("neither side accepts writes: unless a cutover is running, " + m.neitherWritable())
		case r.Source.Writable && r.Target.Writable && state != nil:
			err = errors.New(bothWritable)
		}
	}
	if m.format == "json" {
		return errors.Join(json.NewEncoder(m.stdout).Encode(r), err)
	}
	return errors.Join(r.writeTable(m.stdout), err)
}

// checkFollowable returns follow.ErrDiverged if the source of an active import is known to have another history.
func (m *migrator) checkFollowable(ctx context.Context, target *migrationv1.ImportResponse) error {
	switch state := target.GetState(); {
	case state == nil || state.GetFinished() != nil:
	case state.GetClaim().GetSourceRefused():
		return follow.ErrDiverged
	case m.source != nil:
		return m.onSource(ctx, func(ctx context.Context) error { return m.checkIdentity(ctx, target) })
	}
	return nil
}

func (m *migrator) reportSource(ctx context.Context, state *migrationv1.State) (*sourceReport, error) {
	source, err := within(ctx, m, "source", m.source.Head)
	if err != nil {
		return nil, err
	}
	if err := checkSource(source, state); err != nil {
		return nil, err
	}
	fenced, err := within(ctx, m, "source", m.sourceFenced)
	if err != nil {
		return nil, err
	}
	return &sourceReport{Revision: source.GetRevision(), Writable: !fenced}, nil
}

func (r report) writeTable(w io.Writer) error {
	writes := map[bool]string{true: "accepts writes", false: "refuses writes"}
	var text strings.Builder
	fmt.Fprintf(&text, "Phase:\t%s\n", r.Phase)
	if s := r.Source; s != nil {
		fmt.Fprintf(&text, "Source:\trevision %d, %s\n", s.Revision, writes[s.Writable])
	}
	if t := r.Target; t != nil {
		fmt.Fprintf(&text, "Target:\trevision %d, %s, %d keys, %d leases, %d users\n", t.Revision, writes[t.Writable], t.Keys, t.Leases, t.Users)
	}
	if r.Lag != nil {
		fmt.Fprintf(&text, "Lag:\t%d revisions\n", *r.Lag)
	}
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, err := io.WriteString(table, text.String())
	return errors.Join(err, table.Flush())
}
