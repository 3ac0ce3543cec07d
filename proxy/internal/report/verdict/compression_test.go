package verdict

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// compressing returns members a, b, ... that use half of a quota of 200 MB.
func compressing(states ...*statusv1.Compression) (c cluster) {
	for i, state := range states {
		c = append(c, Instance{
			Instance:    &statusv1.Instance{Name: string(rune('a' + i)), Role: statusv1.Role_ROLE_FOLLOWER, Health: healthy},
			Status:      &pb.StatusResponse{DbSizeInUse: 100e6, DbSizeQuota: 200e6},
			Description: &statusv1.DescribeResponse{Compression: state},
		})
	}
	return c
}

func TestCompression(t *testing.T) {
	on := &statusv1.Compression{Wanted: true, Active: true, SavedBytes: 500e6}
	for want, states := range map[string][]*statusv1.Compression{
		"": {{}, nil},
		"Compression stores 600 MB in 100 MB (ratio 6.0)\n":                   {on, on},
		"--compress-values is not in effect yet: a\n":                         {{Wanted: true}},
		"--compress-values is not set on some members: b\n":                   {{Wanted: true}, nil},
		"--compress-values would shrink the 100 MB in use to about 15.0 MB\n": {{EstimatedShare: 0.15}},
		"--compress-values would save little of the 100 MB in use\n":          {{EstimatedShare: 0.99}},
		"Compression stores 100 MB in 100 MB (ratio 1.0)\n" +
			"A defragmentation would compress the 100 MB in use to about 20.0 MB\n": {
			{Wanted: true, Active: true, EstimatedShare: 0.2},
		},
	} {
		got := ""
		for _, f := range present(compressing(states...).compression()...) {
			got += f.GetText() + "\n"
		}
		require.Equal(t, want, got)
	}
}

func TestCompressionAdvisesOnlyADefragmentationThatHelps(t *testing.T) {
	on := &statusv1.Compression{Wanted: true, Active: true}
	for name, tc := range map[string]struct {
		cluster cluster
		want    []string
	}{
		"not in effect": {
			compressing(&statusv1.Compression{Wanted: true, EstimatedShare: 0.2}, nil),
			[]string{"Set the flag on all members or on none."},
		},
		"forgotten on the fullest member": {
			compressing(&statusv1.Compression{SavedBytes: 50e6}, on),
			[]string{"Set the flag on all members or on none.", ""},
		},
		"off": {
			compressing(&statusv1.Compression{SavedBytes: 50e6}),
			[]string{"The flag is off. `holdfast ctl defrag --cluster` expands the remaining values."},
		},
		"off, and too large to expand": {
			compressing(&statusv1.Compression{SavedBytes: 500e6}),
			[]string{"The flag is off, and the expanded values would exceed the quota. Set --compress-values, or raise --quota-backend-bytes."},
		},
	} {
		var steps []string
		for _, f := range present(tc.cluster.compression()...) {
			steps = append(steps, f.GetNextStep())
		}
		assert.Equal(t, tc.want, steps, name)
	}
}

func TestAFullQuotaIsFreedByCompressionBeforeCompaction(t *testing.T) {
	for _, test := range []struct {
		state *statusv1.Compression
		want  string
	}{
		{&statusv1.Compression{Wanted: true, Active: true, EstimatedShare: 0.2}, "^Compress the older values"},
		{&statusv1.Compression{Wanted: true, Active: true, EstimatedShare: 0.78}, "^Drop the history"},
		{&statusv1.Compression{Wanted: true, Active: true, EstimatedShare: 0.2, SavedBytes: 800e6}, "^Drop the history"},
		{&statusv1.Compression{Wanted: true, Active: true}, "^Drop the history"},
		{&statusv1.Compression{Wanted: true, EstimatedShare: 0.2}, "^Once --compress-values is in effect, compress"},
		{&statusv1.Compression{EstimatedShare: 0.2}, "^Drop the history"},
	} {
		c := compressing(test.state)
		c[0].Status.DbSizeInUse = c[0].Status.DbSizeQuota
		require.Regexp(t, test.want, c.freeSpace(c[0]), "%v", test.state)
	}
}
