package locks_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/proxy/internal/edge/locks"
	"github.com/holdfastdb/holdfast/services/api"
)

// registered records whether each registered method streams, by full name.
type registered map[string]bool

func (r registered) RegisterService(desc *grpc.ServiceDesc, _ any) {
	for _, m := range desc.Methods {
		r["/"+desc.ServiceName+"/"+m.MethodName] = false
	}
	for _, s := range desc.Streams {
		r["/"+desc.ServiceName+"/"+s.StreamName] = true
	}
}

func TestEveryMethodHasARow(t *testing.T) {
	served, rows := registered{}, registered{}
	locks.Register(served, locks.API{})
	for m := range api.Methods() {
		if m.Service != "" && !strings.HasPrefix(m.Service, "etcdserverpb.") && !strings.HasPrefix(m.Service, "holdfast.") {
			rows[m.FullName()] = m.ServerStreams
		}
	}
	require.Equal(t, served, rows)
}
