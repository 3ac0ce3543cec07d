package migrate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// report is the output of "migrate status". A side that was not asked or did not answer is nil.
type report struct {
	Phase  string        `json:"phase"`
	Source *sourceReport `json:"source,omitempty"`
	Target *targetReport `json:"target,omitempty"`
	// Lag is the number of revisions that the target lacks. It is nil before the start and after the cutover.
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

// showStatus is "migrate status". It prints what it could read even if it returns an error.
func showStatus(*state) plan { return do(readTarget).then(surveySource) }

func surveySource(s *state) plan {
	switch s.cause = s.err; {
	case !s.hasSource():
		return reportStatus(s)
	case s.started() && !s.opened() && !s.claim().GetSourceRefused():
		return do(readSource, readFences, checkIdentity).then(reportStatus)
	}
	return do(readSource, readFences).then(reportStatus)
}

func reportStatus(s *state) plan {
	var r report
	if t := s.target; t != nil {
		writable := !s.started() || s.opened() && !s.retired()
		r.Target = &targetReport{t.GetRevision(), writable, t.GetKeys(), t.GetLeases(), t.GetUsers()}
	}
	mismatch := checkSource(s.source, s.target.GetState())
	if s.source != nil && mismatch == nil && (s.err == nil || s.last == checkIdentity) {
		r.Source = &sourceReport{Revision: s.source.GetRevision(), Writable: !s.fenced}
	}
	err := cmp.Or(s.cause, mismatch, s.err)
	if err == nil && !s.opened() && s.claim().GetSourceRefused() {
		err = follow.ErrDiverged
	}
	if r.Phase = s.phase(r.Source); errors.Is(err, follow.ErrDiverged) {
		r.Phase = "refused"
	} else if r.Source != nil && r.Target != nil {
		if s.started() && !s.opened() {
			r.Lag = new(max(r.Source.Revision-r.Target.Revision, 0))
		}
		switch {
		case s.fenced && s.retired():
			err = errors.New(`neither side accepts writes: run "holdfast migrate abort" to lift the source's fence, ` +
				"or open the target with " + liftTargetFence)
		case s.fenced && !r.Target.Writable:
			err = errors.New("neither side accepts writes: unless a cutover is running, " + s.neitherWritable())
		case !s.fenced && r.Target.Writable && s.started():
			err = s.bothWritable()
		case !s.started() && r.Target.Revision > 1:
			err = errors.New("the target has data of its own and no record of a migration: " +
				"check --from and --to, or migrate to an empty cluster")
		}
	}
	return plan{output: r.text(s.format), result: s.explain(err)}
}

// phase returns the phase of the migration. source is nil if it is not known.
func (s sites) phase(source *sourceReport) string {
	switch {
	case s.target == nil:
		return "unknown"
	case !s.started():
		return "not started"
	case s.retired():
		return "aborted"
	case s.opened():
		return "finished"
	case s.claim().GetPurpose() == migrationv1.Purpose_PURPOSE_CUTOVER:
		return "cutover"
	case !complete(s.target):
		return "copying"
	case s.target.GetRevision() == 1 && source != nil && source.Revision > 1:
		return "copying" // the first snapshot was empty, or an older release took it
	}
	return "following"
}

func (r report) text(format string) string {
	var text strings.Builder
	if format == "json" {
		_ = json.NewEncoder(&text).Encode(r) // neither the encoding nor the builder can fail
		return text.String()
	}
	writes := map[bool]string{true: "accepts writes", false: "refuses writes"}
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "Phase:\t%s\n", r.Phase)
	if s := r.Source; s != nil {
		fmt.Fprintf(table, "Source:\trevision %d, %s\n", s.Revision, writes[s.Writable])
	}
	if t := r.Target; t != nil {
		fmt.Fprintf(table, "Target:\trevision %d, %s, %d keys, %d leases, %d users\n",
			t.Revision, writes[t.Writable], t.Keys, t.Leases, t.Users)
	}
	if r.Lag != nil {
		fmt.Fprintf(table, "Lag:\t%d revisions\n", *r.Lag)
	}
	_ = table.Flush()
	return text.String()
}
