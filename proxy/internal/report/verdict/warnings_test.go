package verdict

import (
	"testing"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestWarningsWithOneCauseAreOneFinding(t *testing.T) {
	t.Parallel()
	findings := ownWarnings([]*statusv1.Instance{
		{Name: "a", Warnings: []string{"open (https://a:1); list names", "open (https://a:2); list names"}},
		{Name: "b", Warnings: []string{"open (https://b:1); list names", "a certificate expires"}},
		{Name: "c", Warnings: []string{"open (http://c:1); use https"}},
	})
	require.Equal(t, []*statusv1.Finding{
		finding(warning, "", "b: a certificate expires"),
		finding(warning, "", "a, b: open (https://a:1, https://a:2, https://b:1); list names"),
		finding(warning, "", "c: open (http://c:1); use https"),
	}, findings)
}
