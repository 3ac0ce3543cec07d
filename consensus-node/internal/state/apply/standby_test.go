package apply_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// promote sends a forced promotion, as a leader proposes it at the given time. An earlier release adds no time.
func (im *importer) promote(unixMs int64) error {
	generation := im.m.View().Import.GetClaim().GetGeneration() + 1
	step := wire(im.t, &migrationv1.ImportRequest{
		Claim: &migrationv1.Claim{Generation: generation, Token: 1, Standby: true},
		Step:  &migrationv1.ImportRequest_Take{Take: &migrationv1.Take{SourceClusterId: 9, BumpRevision: 100, Reopen: true}},
	})
	return im.command(&journalv1.Command{StandbyUnixMs: unixMs, Command: &journalv1.Command_ImportStep{ImportStep: step}})
}

func TestForcedPromotionNeedsACompleteState(t *testing.T) {
	im := newImporter(t)
	require.NoError(t, im.send(&migrationv1.Changes{BaseRevision: 5, Revisions: []*migrationv1.Revision{putAt(3)}}))
	require.ErrorContains(t, im.promote(1), "only a part of a snapshot")
	require.NoError(t, im.send(&migrationv1.Changes{BaseComplete: true}), "the refusal leaves the claim valid")
	require.NoError(t, im.promote(1))
	view := im.m.View()
	require.Equal(t, feature.Standby, view.Level)
	require.EqualValues(t, 105, view.KV.CompactRevision())
	require.EqualValues(t, 5, view.Import.GetFinished().GetForcedAtRevision())
	require.ErrorContains(t, im.promote(2), "was promoted by force")
	require.ErrorContains(t, im.take(true), "is a standby")
	require.NoError(t, im.put())
}

// Members of earlier releases apply these entries too.
func TestTheFieldsOfAStandbyHaveNoEffectAtALowerLevel(t *testing.T) {
	im := newImporter(t)
	require.NoError(t, im.send(&migrationv1.Changes{Progress: &migrationv1.Progress{Loading: true}}))
	require.NoError(t, im.promote(0))
	view := im.m.View()
	require.Equal(t, feature.Import, view.Level)
	require.Nil(t, view.Import.GetProgress())
	require.Nil(t, view.Import.GetFinished())
	require.EqualValues(t, 1, view.KV.Revision())
}

// Members of earlier releases ignore the field, and must store the same rows.
func TestTheStepAtWhichACopyIsCurrentIsNotStored(t *testing.T) {
	im, earlier := newImporter(t), newImporter(t)
	send := func(currentAt uint64) migration.Step {
		require.NoError(t, im.send(&migrationv1.Changes{CurrentAtSequence: currentAt}))
		require.NoError(t, earlier.send(&migrationv1.Changes{}))
		require.Equal(t, earlier.db, im.db)
		return im.m.View().ImportCurrentAt
	}
	require.Zero(t, send(0))
	first := migration.LastStep(im.m.View().Import)
	require.Zero(t, send(9), "that step has not been applied")
	require.Equal(t, first, send(1))
	require.True(t, send(2).After(first))
	require.NoError(t, im.take(false))
	require.False(t, im.m.View().ImportCurrentAt.After(migration.LastStep(im.m.View().Import)))
}
