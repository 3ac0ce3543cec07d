package clients

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// python is Debian's interpreter, which finds Debian's modules.
const python = "/usr/bin/python3"

// commands returns the command line of each program.
func commands() [][]string {
	var jars []string
	for name := range strings.FieldsSeq(`grpc-api grpc-context grpc-core grpc-netty grpc-protobuf grpc-protobuf-lite
		grpc-stub guava protobuf perfmark-api netty-buffer netty-codec netty-codec-http netty-codec-http2 netty-common
		netty-handler netty-handler-proxy netty-resolver netty-transport`) {
		jars = append(jars, "/usr/share/java/"+name+".jar")
	}
	return [][]string{
		{"java", "-XX:TieredStopAtLevel=1", "-cp", strings.Join(jars, ":"), "testdata/WithGrpc.java"},
		{python, "-u", "testdata/with_etcd3gw.py"},
		{python, "-u", "testdata/with_etcd3.py"},
	}
}

// program is a running program from testdata. Its arguments are a host, a port and a file with the API's schema.
//
// It logs in, prints the results of some calls, takes a lock, watches /tick and prints "waiting". Each line of its
// input is a new value of that key: it checks that its watches have received nothing else, renews its lock and
// prints "waiting" again. At the end of its input, it unlocks and exits.
type program struct {
	name       string
	cmd        *exec.Cmd
	input      io.WriteCloser
	output     *bufio.Scanner
	transcript []string
}

func startProgram(t *testing.T, command []string, endpoint string) *program {
	t.Helper()
	host, port, err := net.SplitHostPort(framework.HostPort(t, endpoint))
	require.NoError(t, err)
	p := &program{name: command[len(command)-1]}
	p.cmd = exec.CommandContext(bounded(t), command[0], append(command[1:], host, port, writeSchema(t))...)
	p.cmd.Stderr = t.Output()
	p.input, err = p.cmd.StdinPipe()
	require.NoError(t, err)
	output, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	p.output = bufio.NewScanner(output)
	require.NoError(t, p.cmd.Start())
	t.Cleanup(func() { _ = p.cmd.Wait() }) // it has been killed, unless finish has waited for it
	require.True(t, p.read(), "%s ended after %q", p.name, p.transcript)
	return p
}

// read adds to the transcript until the program waits or ends, and reports whether it waits.
func (p *program) read() bool {
	for p.output.Scan() {
		if p.output.Text() == "waiting" {
			return true
		}
		p.transcript = append(p.transcript, p.output.Text())
	}
	return false
}

func (p *program) expect(t *testing.T, tick string) {
	t.Helper()
	_, err := fmt.Fprintln(p.input, tick)
	require.NoError(t, err, p.name)
	require.True(t, p.read(), "%s ended at tick %s", p.name, tick)
}

func (p *program) finish(t *testing.T) (transcript []string) {
	t.Helper()
	require.NoError(t, p.input.Close())
	require.False(t, p.read())
	require.NoError(t, p.cmd.Wait(), p.name)
	return p.transcript
}

func writeSchema(t *testing.T) (path string) {
	t.Helper()
	var schema descriptorpb.FileDescriptorSet
	for _, m := range []proto.Message{&mvccpb.Event{}, &authpb.User{}, &pb.PutRequest{}, &v3lockpb.LockRequest{}} {
		schema.File = append(schema.File, protodesc.ToFileDescriptorProto(m.ProtoReflect().Descriptor().ParentFile()))
	}
	var earlier []string
	for _, file := range schema.File { // etcd imports its files under other names than they have
		file.Dependency = earlier
		earlier = append(earlier, file.GetName())
	}
	data, err := proto.Marshal(&schema)
	require.NoError(t, err)
	path = filepath.Join(t.TempDir(), "schema")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return path
}
