package testutil

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) { MainWithoutLeaks(m) }

// What ends late is no leak; what goes on is.
func TestFind(t *testing.T) {
	end := make(chan struct{})
	go func() { <-end }()
	require.ErrorContains(t, find(0), "TestFind")
	time.AfterFunc(time.Second, func() { close(end) })
	require.NoError(t, FindLeaks())
}
