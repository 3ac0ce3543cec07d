package quorum

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpare(t *testing.T) {
	for name, c := range map[string]struct {
		voters, working int
		missing         []Link
		want            int
	}{
		"one voter":                    {1, 1, nil, 0},
		"three voters":                 {3, 3, nil, 1},
		"no quorum":                    {3, 1, nil, -1},
		"none works":                   {3, 0, nil, -2},
		"a link in one direction":      {3, 3, []Link{{2, 3}}, 0},
		"a voter without links":        {3, 3, []Link{{1, 3}, {2, 3}}, 0},
		"the last two are not linked":  {3, 2, []Link{{1, 2}}, -1},
		"five with a missing link":     {5, 5, []Link{{1, 2}, {2, 1}}, 1},
		"five with two separate ones":  {5, 5, []Link{{1, 2}, {3, 4}}, 0},
		"five with two at one voter":   {5, 5, []Link{{1, 2}, {1, 3}}, 1},
		"five that all need the first": {5, 5, []Link{{2, 3}, {2, 4}, {2, 5}, {3, 4}, {3, 5}, {4, 5}}, -1},
		"seven with a missing link":    {7, 7, []Link{{6, 7}}, 2},
	} {
		links := Links{}
		for from := range uint64(c.working) {
			links[from+1] = map[uint64]uint64{}
			for to := range uint64(c.voters) {
				links[from+1][to+1] = 0
			}
		}
		for _, link := range c.missing {
			delete(links[link.From], link.To)
		}
		require.Equal(t, c.missing, links.Missing(), name)
		require.Equal(t, c.want, links.Spare(c.voters), name)
	}
}
