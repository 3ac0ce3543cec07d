package process

import (
	"bufio"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOutputDropsWholeLinesWhileBlockedAndResumes(t *testing.T) {
	r, w := io.Pipe()
	o := asOutput(w)
	const lineBytes, kept, extra = 1 << 10, outputBytesMax >> 10, 100
	line := func(i int) string { return fmt.Sprintf("%0*d\n", lineBytes-1, i) }
	for i := range kept + extra {
		_, err := io.WriteString(o, line(i)) // no one reads yet
		require.NoError(t, err)
	}
	require.EqualValues(t, extra, o.dropped.Load())

	lines := bufio.NewReader(r)
	expect := func(want string) {
		got, err := lines.ReadString('\n')
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for i := range kept {
		expect(line(i))
	}
	fmt.Fprint(o, "resumed\n")
	expect("resumed\n")

	require.NoError(t, r.Close())
	fmt.Fprint(o, "the reader is gone\n")
	o.flush()
	require.EqualValues(t, extra+1, o.dropped.Load())
}
