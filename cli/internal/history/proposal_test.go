package history

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

func undoOfRevision42() *proposal {
	c := &history.Cluster{}
	return &proposal{
		cluster: c, plan: &history.Plan{Counts: history.Counts{history.Recreate: 5}},
		name: "undo", repeat: "with revision 42", needs: 41,
	}
}

func TestQuotaWarning(t *testing.T) {
	p := undoOfRevision42()
	assert.Empty(t, p.quotaWarning(40, 60, 100))
	assert.Empty(t, p.quotaWarning(41, 60, 0), "the quota is unknown")
	assert.Regexp(t, `may need 41 B, .* 60 B of its quota of 100 B.* NOT compact beyond revision 41`, p.quotaWarning(41, 60, 100))
	p.backup = &replay.Source{}
	assert.Regexp(t, `Raise --quota-backend-bytes first\.\n$`, p.quotaWarning(41, 60, 100), "a backup has the old values")
}

func TestAStoppedUndoSaysHowToFinish(t *testing.T) {
	for cause, want := range map[error]string{
		rpctypes.ErrGRPCNoSpace:          `changed 2 keys, .* raise --quota-backend-bytes .* alarm disarm.* revision 42; do NOT compact beyond revision 41`,
		rpctypes.ErrGRPCPermissionDenied: `changed 2 keys, .* to finish it, run it as another user with revision 42, or limit the undo with --prefix`,
		context.Canceled:                 `^interrupted; the undo has changed at least 2 keys, and has at most 3 keys left; .* again with revision 42$`,
		context.DeadlineExceeded:         `changed at least 2 keys`,
	} {
		assert.Regexp(t, want, undoOfRevision42().stopped(history.Outcome{Counts: history.Counts{history.Recreate: 2}}, cause).Error())
	}
}

func TestTheCommandThatTakesBackALargeUndo(t *testing.T) {
	outcome := history.Outcome{Revisions: []int64{7, 8, 9, 12}, First: 7, Last: 12}
	assert.Contains(t, takeBack(outcome), ":\n  holdfast undo 7-9,12")
	outcome = history.Outcome{Revisions: []int64{7}, First: 7, Last: 7}
	assert.Contains(t, takeBack(outcome), ":\n  holdfast undo 7-7")
}
