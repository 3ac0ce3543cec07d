package auth

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// step is a subtest on a shared cluster.
type step struct {
	name string
	run  func(*testing.T, *system)
}

func (s *system) run(t *testing.T, steps ...step) {
	t.Helper()
	for _, one := range steps {
		sim.Step(t, one.name, func(t *testing.T) { one.run(t, s) })
	}
}

func localAddress(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// It is not parallel, because it measures how fast changes take effect.
func TestClusterWithSimpleTokens(t *testing.T) {
	eachCluster(t, func(t *testing.T, run starter) {
		receiver, network := receiveTraces(t), relay.New()
		t.Cleanup(network.Close)
		options := verbose(receiver)
		options.Via = func(tb testing.TB, name string, port int) int {
			tb.Helper()
			via, err := network.Listen(tb.Context(), name, localAddress(port))
			require.NoError(tb, err)
			return via
		}
		s := start(t, run, options, "--quota-backend-bytes=2097152")
		s.run(t,
			step{"enabling ends anonymous watches", enablingEndsAnonymousWatches})
		if !s.enabled { // -run has left out that step
			s.enable(t)
		}
		s.run(t,
			step{"changes end the affected watches", changesEndTheAffectedWatches},
			step{"the Go client reports a revocation", goClientReportsARevocation},
			step{"overlapping watches stay apart", overlappingWatchesStayApart},
			step{"keepalives add no entry", keepalivesAddNoEntry},
			step{"a refusal ends a keepalive stream", refusalEndsAKeepaliveStream},
			step{"a refused revoke leaves renewals alone", refusedRevokeLeavesRenewalsAlone},
			step{"metadata is no identity", metadataIsNoIdentity},
			step{"a refused login logs its cause", refusedLoginLogsItsCause},
			step{"TimeToLive hides key names", timeToLiveHidesKeyNames},
			step{"a nested Txn is checked", nestedTxnIsChecked},
			step{"a put in a Txn is checked as alone", putInTxnIsCheckedAsAlone},
			step{"one key grants no open range", oneKeyGrantsNoOpenRange},
			step{"a token works everywhere at once", tokenWorksEverywhereAtOnce},
			step{"a password change ends tokens", passwordChangeEndsSimpleTokens})
		if s.split() {
			t.Run("a cut-off proxy withholds events", func(t *testing.T) {
				need.That(t, relay.Identifies(), "links can be cut only on Linux")
				cutOffProxyWithholdsEvents(t, s, network)
			})
		}
		s.run(t,
			step{"a token survives a leader change and a restart", tokenSurvivesRestarts},
			step{"a full database raises an alarm", fullDatabaseRaisesAnAlarm})
		t.Run("no output holds a secret", func(t *testing.T) { noOutputHoldsASecret(t, s, receiver) })
	})
}
