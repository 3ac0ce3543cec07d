package deps

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// machineUses matches the names with which code would reach the machine without services/base/host.
var machineUses = regexp.MustCompile(`^(net\.(Dial\w*|Listen(|TCP|UDP|Unix|Packet)|Lookup\w+|Resolve\w+|DefaultResolver)|tls\.(Dial\w*|Listen)|` +
	`http\.(Get|Head|Post\w*|DefaultClient|DefaultTransport|ListenAndServe\w*)|grpc\.(NewClient|Dial|DialContext)|clientv3\.New|` +
	`unix\.(ClockGettime|Getrusage|Statfs)|os\.Hostname|procfs\.NewDefaultFS|\.DialContext\(\))$`)

// dateUse is the finding for a file that calls time.Now and also turns a time into a date or a number.
const dateUse = "time.Now as a date"

// hostExceptions returns the uses that need not go through services/base/host, by path prefix.
func hostExceptions() map[string]string {
	return map[string]string{
		// It passes a dialer from the host.
		"services/network/grpcclient/grpcclient.go": "grpc.NewClient",
		// A discovery service is another etcd, which cannot run in a simulation.
		"consensus-node/internal/peers/initialcluster/service.go": "clientv3.New",
		// It is part of etcdctl, whose commands all connect in this way and cannot run in a simulation.
		"cli/internal/ctl/connection.go": "clientv3.New",
		// It starts real processes, so it cannot run in a simulation. The port is only a lock.
		"deploy/internal/dev/ports.go": "net.ListenPacket",
		// It only staggers the members' commits, which is harmless if their clocks differ.
		"consensus-node/internal/storage/store/commit.go": dateUse,
		// The client commands run on the test's own host, whose clock is right.
		"cli/": dateUse,
	}
}

// Simulated tests replace services/base/host. A program that went around it would use the real machine there.
func TestProgramsUseTheHost(t *testing.T) {
	exceptions, used := hostExceptions(), map[string]string{}
	for _, path := range programFiles(t) {
		for _, use := range hostBypasses(t, filepath.Join(root(t), path), nil) {
			allowed := strings.HasPrefix(path, "services/base/host/")
			for prefix, name := range exceptions {
				if strings.HasPrefix(path, prefix) && name == use {
					allowed, used[prefix] = true, name
				}
			}
			assert.True(t, allowed, "%s uses %s: use services/base/host instead", path, use)
		}
	}
	assert.Equal(t, exceptions, used, "delete the exceptions that are not needed")
}

func TestHostBypassesAreFound(t *testing.T) {
	require.Equal(t, []string{".DialContext()", "net.Dialer", "net.LookupHost", dateUse}, hostBypasses(t, "p.go", `package p
func f() { new(net.Dialer).DialContext(ctx); net.LookupHost(""); now := time.Now(); now.UnixNano() }`))
	require.Empty(t, hostBypasses(t, "p.go", `package p
func f(l net.Listener) { t.DialContext = host.Current().Dial; host.Now().Unix(); time.Since(time.Now()); time.Unix(0, 1) }`))
}

// hostBypasses returns what a file uses of the machine, sorted.
func hostBypasses(t *testing.T, path string, source any) (uses []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	require.NoError(t, err)
	var readsNow, makesDate bool
	for node := range ast.Preorder(file) {
		name := selected(node)
		if call, ok := node.(*ast.CallExpr); ok {
			if method, ok := call.Fun.(*ast.SelectorExpr); ok {
				name = "." + method.Sel.Name + "()"
				receiver, _ := method.X.(*ast.CallExpr)
				fromHost := receiver != nil && selected(receiver.Fun) == "host.Now"
				makesDate = makesDate || !fromHost && len(call.Args) == 0 && (strings.HasPrefix(name, ".Unix") || name == ".UTC()")
			}
		}
		if readsNow = readsNow || name == "time.Now"; machineUses.MatchString(name) {
			uses = append(uses, name)
		}
	}
	if readsNow && makesDate {
		uses = append(uses, dateUse)
	}
	slices.Sort(uses)
	return slices.Compact(uses)
}
