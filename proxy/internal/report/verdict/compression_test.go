package verdict

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestCompression(t *testing.T) {
	on := &statusv1.Compression{Wanted: true, Active: true, SavedBytes: 500e6}
	for want, states := range map[string][]*statusv1.Compression{
		"": {{}, nil},
		"Compression stores 600 MB in 100 MB (ratio 6.0)\n":                 {on, on},
		"--compress-values is not in effect yet: a\n":                       {{Wanted: true}},
		"--compress-values is not set on some members: b\n":                 {{Wanted: true}, nil},
		"--compress-values would shrink the 100 MB in use to about 15 MB\n": {{EstimatedShare: 0.15}},
		"--compress-values would save little of the 100 MB in use\n":        {{EstimatedShare: 0.99}},
		"Compression stores 100 MB in 100 MB (ratio 1.0)\n" +
			"A defragmentation would compress the 100 MB in use to about 20 MB\n": {{Wanted: true, Active: true, EstimatedShare: 0.2}},
	} {
		var c cluster
		for i, state := range states {
			c = append(c, Instance{
				Instance:    &statusv1.Instance{Name: string(rune('a' + i)), Role: statusv1.Role_ROLE_FOLLOWER, Health: healthy},
				Status:      &pb.StatusResponse{DbSizeInUse: 100e6, DbSizeQuota: 200e6},
				Description: &statusv1.DescribeResponse{Compression: state},
			})
		}
		got := ""
		for _, f := range present(c.compression()...) {
			got += f.GetText() + "\n"
		}
		require.Equal(t, want, got)
	}
}
