package apply_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// alarmCommand returns a command for a member's NOSPACE alarm. A client says "raise" or "disarm", and the cluster
// "auto" or "clear".
func alarmCommand(word string, member uint64) *journalv1.Command {
	request := apply.AutomaticRequest(pb.AlarmRequest_ACTIVATE, member)
	if word == "disarm" || word == "clear" {
		request.Action = pb.AlarmRequest_DEACTIVATE
	}
	if word == "raise" || word == "disarm" {
		request.ProtoReflect().SetUnknown(nil)
	}
	return apply.AlarmCommand(request)
}

// unhashed reports whether the hash of the database leaves out the row.
func unhashed(row dbformat.Row) bool {
	return row.Bucket == schema.OwnMeta && strings.HasPrefix(string(row.Key), dbformat.RunningHashPrefix)
}

func TestWhichAlarmsAreAutomatic(t *testing.T) {
	alarm := apply.Alarm{Member: 1, Type: pb.AlarmType_NOSPACE}
	for script, want := range map[string]bool{
		"auto": true, "auto auto": true, "raise disarm auto": true, "auto clear auto": true,
		"raise": false, "raise auto": false, "auto raise": false, "auto raise auto": false,
		"auto disarm": false, "auto disarm raise": false, "auto clear raise": false, "raise clear": false,
	} {
		m, db := apply.New(), newDatabase()
		earlier, earlierDB := apply.New(), newDatabase() // to an earlier release, all requests look like a client's
		for word := range strings.FieldsSeq(script) {
			got := step(t, m, db, alarmCommand(word, alarm.Member))
			asClient := strings.NewReplacer("auto", "raise", "clear", "disarm").Replace(word)
			same := step(t, earlier, earlierDB, alarmCommand(asClient, alarm.Member))
			require.Equal(t, m.Alarms(), earlier.Alarms(), script)
			require.ElementsMatch(t, same.Batch.Rows, slices.DeleteFunc(got.Batch.Rows, unhashed), script)
		}
		require.Equal(t, want, m.View().AutomaticAlarms.Holds(alarm), script)

		step(t, m, db, alarmCommand("auto", 2))
		step(t, m, db)
		restored, err := apply.Restore(db)
		require.NoError(t, err)
		require.Equal(t, m.AutomaticAlarms(), restored.AutomaticAlarms(), script)
	}
}

// After a rollback, a client raises the alarm that the cluster had raised.
func TestNoAlarmIsAutomaticAfterAnEarlierReleaseHasRun(t *testing.T) {
	m, db := apply.New(), newDatabase()
	step(t, m, db, alarmCommand("auto", 1))
	entry := &journalv1.Entry{Version: apply.EntryVersion, Commands: []*journalv1.Command{alarmCommand("raise", 1)}}
	result, err := m.Apply(2, 1, entry, db)
	require.NoError(t, err)
	result.Batch.Rows = slices.DeleteFunc(result.Batch.Rows, unhashed)
	db.store(t, result.Batch)

	upgraded, err := apply.Restore(db)
	require.NoError(t, err)
	require.Len(t, upgraded.Alarms(), 1)
	require.Empty(t, upgraded.AutomaticAlarms())
}
