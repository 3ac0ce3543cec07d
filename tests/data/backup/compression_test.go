package backup

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// The only snapshot has no compressed value, so the restore must learn from elsewhere that the source compresses.
func TestRestoreCompressesTheValuesWrittenAfterTheSnapshot(t *testing.T) {
	t.Parallel()
	for _, snapshotFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("snapshot before the flag=", snapshotFirst), func(t *testing.T) {
			t.Parallel()
			m, bucket := startMember(t, false), t.TempDir()
			compress := func() {
				m.Redefine("s1", func(p *runner.Process) { p.Args = append(p.Args, "--compress-values") })
				m.restart(t, func(string) {})
				require.Eventually(t, func() bool { return strings.Contains(m.Output(t), "values are compressed") }, timeout, 10*time.Millisecond)
			}
			if !snapshotFirst {
				compress()
			}
			backup := startBackup(t, m.Cluster, bucket)
			backup.catchUp(t)
			if snapshotFirst {
				compress()
			}
			const values, valueBytes = 200, 5000
			var shared strings.Builder
			for shared.Len() < valueBytes {
				shared.WriteString(rand.Text())
			}
			for i := range values {
				put(t, m.client, fmt.Sprint("key", i), shared.String())
			}
			backup.stop(t)
			want := liveState(t, m.client)

			m.replace(t, restore(t, bucket))
			require.Equal(t, want, liveState(t, m.client))
			require.Less(t, ok(m.client.Status(bounded(t), m.Endpoints()[0]))(t).DbSizeInUse, int64(values*valueBytes/5))
		})
	}
}
