package clock_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

func TestBoottime(t *testing.T) {
	c := clock.Boottime{}
	before := c.Now()
	require.Positive(t, before)
	timer := c.NewTimer(time.Millisecond)
	<-timer.C()
	require.False(t, timer.Stop(), "it has fired")
	require.GreaterOrEqual(t, c.Now()-before, time.Millisecond)
	timer.Reset(time.Hour)
	require.True(t, timer.Stop())
	ticker := c.NewTicker(time.Millisecond)
	<-ticker.C()
	<-ticker.C()
	ticker.Stop()
}
