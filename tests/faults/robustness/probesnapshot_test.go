package robustness

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// snapshotEvery is the pause between two snapshots through one endpoint.
const snapshotEvery = 7 * time.Second

// checkSnapshot saves a snapshot. While there is a quorum, it must have every write that was acknowledged before.
func (p *probe) checkSnapshot(ctx context.Context, client *clientv3.Client, path string) error {
	if !p.sleep(snapshotEvery) {
		return nil
	}
	var least int64
	var begun time.Duration
	p.locked(func() { least, begun = p.acknowledged, p.now })
	ctx, cancel := p.run.withTimeout(ctx, serviceBound)
	defer cancel()
	if err := saveSnapshot(ctx, client, path); err != nil {
		return err
	}
	revision, err := lastRevision(path)
	p.locked(func() {
		// An endpoint that has been without a leader for a while may send what it has. A leader that restarts counts as
		// running, but does not answer.
		hadLeader := p.leader != "" && p.now-p.leaderSeen < recent && max(p.excused, p.leaderSince) < begun-recent
		if err != nil || revision < least && hadLeader {
			p.report(fmt.Sprintf("%s sends a snapshot without acknowledged writes: revision %d after a write at %d (%v)", p.name, revision, least, err))
		}
	})
	return nil
}

func saveSnapshot(ctx context.Context, client *clientv3.Client, path string) error {
	stream, err := client.SnapshotWithVersion(ctx)
	if err != nil {
		return err
	}
	defer stream.Snapshot.Close()
	data, err := io.ReadAll(stream.Snapshot)
	return errors.Join(err, os.WriteFile(path, data, 0o600))
}

// lastRevision returns the revision of the last change in a snapshot file.
func lastRevision(path string) (revision int64, err error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		return 0, err
	}
	defer db.Close()
	revision = 1
	err = db.View(func(tx *bbolt.Tx) error {
		if key, _ := tx.Bucket([]byte("key")).Cursor().Last(); key != nil {
			revision = int64(binary.BigEndian.Uint64(key))
		}
		return nil
	})
	return revision, err
}
