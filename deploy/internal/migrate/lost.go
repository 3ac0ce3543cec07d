package migrate

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// lostWrite is a line of "standby lost --write-out json". As in etcdctl's JSON, keys and values are in base64.
type lostWrite struct {
	Revision int64  `json:"revision"`
	Type     string `json:"type"`
	Key      []byte `json:"key"`
	Value    []byte `json:"value,omitempty"`
	Lease    int64  `json:"lease,omitempty"`
}

// lost is "standby lost". It reads a snapshot, which unlike a watch has the writes that outlived a compaction.
func (m *migrator) lost(ctx context.Context) error {
	_, target, err := m.contact(ctx)
	if err != nil {
		return err
	}
	state := target.GetState()
	copied := cmp.Or(state.GetFinished().GetForcedAtRevision(), state.GetFinished().GetRevision())
	if copied == 0 {
		return errors.New("--to has not been promoted: use the --from and --to of the promotion")
	}
	fenced, err := within(ctx, m, "source", m.sourceFenced)
	if err != nil {
		return err
	}
	snapshot, err := m.source.Download(ctx, m.progress)
	if err != nil {
		return fmt.Errorf("cannot download a snapshot of the old primary: %w", plain(err))
	}
	defer snapshot.File.Close()
	if err := m.checkShared(ctx, snapshot, target, copied); err != nil {
		return err
	}
	if !fenced {
		fmt.Fprintln(m.stderr, `The old primary still accepts writes. Run "holdfast standby promote" again to fence it.`)
	}
	return m.listWrites(snapshot, copied)
}

// checkShared returns an error if the old primary's revisions up to copied are not those that the standby copied.
func (m *migrator) checkShared(ctx context.Context, snapshot *follow.Snapshot, target *migrationv1.ImportResponse,
	copied int64,
) error {
	err := follow.ErrDiverged
	if state := target.GetState(); !state.GetClaim().GetSourceRefused() {
		l := loader{copier: &copier{migrator: m}, snapshot: snapshot, head: copied, base: snapshot.CompactRevision}
		_, err = l.checkSnapshot(ctx, &migrationv1.ImportResponse{State: state, Revision: copied})
	}
	switch {
	case errors.Is(err, follow.ErrDiverged):
		return fmt.Errorf(`%w; so its earlier writes may differ too: save a snapshot of the old primary, `+
			`and list them with "holdfast history"`, err)
	case errors.Is(err, rpctypes.ErrGRPCCompacted):
		fmt.Fprintln(m.stderr, "The standby was compacted since its promotion, so the two could not be compared. "+
			"If the old primary was started from older disks, the list is incomplete.")
		return nil
	}
	return err
}

// listWrites prints the snapshot's writes after a revision, and a summary on stderr.
func (m *migrator) listWrites(snapshot *follow.Snapshot, after int64) error {
	out, count := bufio.NewWriter(m.stdout), 0
	err := snapshot.Scan(after, snapshot.Revision, func(event *mvccpb.Event, _ int64) error {
		count++
		return m.printWrite(out, event)
	})
	if err := cmp.Or(err, out.Flush()); err != nil {
		return err
	}
	fmt.Fprintf(m.stderr, "Writes that only the old primary has, after revision %d: %d.\n", after, count)
	if snapshot.CompactRevision > after {
		fmt.Fprintf(m.stderr,
			"It was compacted at revision %d. Up to there, the list lacks deletions and overwritten values.\n",
			snapshot.CompactRevision)
	}
	return nil
}

func (m *migrator) printWrite(out io.Writer, event *mvccpb.Event) (err error) {
	switch kv := event.GetKv(); {
	case m.format == "json":
		write := lostWrite{kv.GetModRevision(), event.GetType().String(), kv.GetKey(), kv.GetValue(), kv.GetLease()}
		err = json.NewEncoder(out).Encode(write)
	case event.GetType() == mvccpb.Event_DELETE:
		_, err = fmt.Fprintf(out, "%d DELETE %q\n", kv.GetModRevision(), kv.GetKey())
	default:
		_, err = fmt.Fprintf(out, "%d PUT %q %q\n", kv.GetModRevision(), kv.GetKey(), kv.GetValue())
	}
	return err
}
