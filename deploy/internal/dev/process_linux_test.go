package dev

import (
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A caller that reads the command's output to its end before it waits would otherwise wait for the guard forever.
func TestAnExitIsNoticedBeforeTheParentWaits(t *testing.T) {
	for name, await := range map[string]func(int){"pidfd": awaitExit, "polling": pollForExit} {
		cmd := exec.CommandContext(t.Context(), "sleep", "600")
		require.NoError(t, cmd.Start())
		noticed := make(chan struct{})
		go func() {
			await(cmd.Process.Pid)
			close(noticed)
		}()
		select {
		case <-noticed:
			t.Fatal(name, "has returned while the process runs")
		case <-time.After(100 * time.Millisecond):
		}
		require.NoError(t, cmd.Process.Kill())
		<-noticed
		require.Error(t, cmd.Wait())
		await(cmd.Process.Pid)
	}
}
