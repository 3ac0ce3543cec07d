package launch

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOutputOmitsALogRecordThatIsBeingWritten(t *testing.T) {
	const whole, begun = "first line\n", `{"msg":"second","err`
	p := &Process{log: filepath.Join(t.TempDir(), "log"), exited: make(chan struct{})}
	require.NoError(t, os.WriteFile(p.log, []byte(whole+"Password: "), 0o600))
	require.Equal(t, whole+"Password: ", p.Output())

	require.NoError(t, os.WriteFile(p.log, []byte(whole+begun), 0o600))
	require.Equal(t, whole, p.Output())
	close(p.exited)
	require.Equal(t, whole+begun, p.Output())
}
