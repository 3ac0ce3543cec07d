package command_test

import (
	"bytes"
	"context"
	"errors"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/process/command"
)

func TestMainAnswersSignals(t *testing.T) {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		var stderr bytes.Buffer
		code := command.Main("test", &stderr, func(ctx context.Context) error {
			if err := syscall.Kill(syscall.Getpid(), sig); err != nil {
				return err
			}
			<-ctx.Done()
			return nil
		})
		require.Equal(t, failure.ExitOK, code)
		require.Empty(t, stderr.String())
	}
}

func TestMainPrintsOneLine(t *testing.T) {
	var stderr bytes.Buffer
	code := command.Main("test", &stderr, func(context.Context) error {
		return errors.Join(failure.New(failure.Config, "bad flag"), errors.New("and more"))
	})
	require.Equal(t, failure.ExitInput, code)
	require.Equal(t, "test: bad flag; and more\n", stderr.String())
}
