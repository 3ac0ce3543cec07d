package ctl

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/etcdctl/v3/ctlv3"
	"go.etcd.io/etcd/pkg/v3/cobrautl"
	"golang.org/x/net/dns/dnsmessage"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// recordVariable makes the test binary run as holdfast. Its value is the address in the SRV record of example.test.
const recordVariable = "TEST_SRV_RECORD"

// originalVariable makes the test binary run as etcdctl itself.
const originalVariable = "TEST_ORIGINAL_ETCDCTL"

func TestMain(m *testing.M) {
	if os.Getenv(originalVariable) != "" {
		os.Args = slices.Delete(os.Args, 1, 2) // the word "ctl"
		ctlv3.MustStart()
		return
	}
	cobra.EnablePrefixMatching = false // importing ctlv3 has set it
	record, err := netip.ParseAddrPort(os.Getenv(recordVariable))
	if err != nil {
		os.Exit(m.Run())
	}
	net.DefaultResolver.PreferGo = true
	net.DefaultResolver.Dial = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go answerDNS(server, record.Port())
		return client, nil
	}
	program := command.Program{Name: "holdfast", Commands: []command.Command{Command()}, Settings: config.NewSet("")}
	if err := program.Main(context.Background(), config.Process(os.Args[1:]), os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// answerDNS answers one query. example.test has one member, which is on loopback and has no TLS.
func answerDNS(conn net.Conn, port uint16) {
	defer conn.Close()
	var size uint16
	var m dnsmessage.Message
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	if query, err := io.ReadAll(io.LimitReader(conn, int64(size))); err != nil || m.Unpack(query) != nil {
		return
	}
	q := m.Questions[0]
	m.Response, m.Authoritative = true, true
	answer := dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}}
	switch name := q.Name.String(); {
	case name == "_etcd-client._tcp.example.test.":
		answer.Body = &dnsmessage.SRVResource{Target: dnsmessage.MustNewName("member.example.test."), Port: port}
		m.Answers = append(m.Answers, answer)
	case name != "member.example.test.":
		m.RCode = dnsmessage.RCodeNameError
	case q.Type == dnsmessage.TypeA:
		answer.Body = &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}
		m.Answers = append(m.Answers, answer)
	}
	if response, err := m.Pack(); err == nil {
		_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
	}
}

// runCtl runs holdfast ctl with only the given variables, and returns its output and exit code.
func runCtl(t *testing.T, record, env, args, stdin string) (string, int) {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), self, strings.Fields("ctl "+args)...)
	cmd.Env, cmd.Stdin = append(strings.Fields(env), recordVariable+"="+record), strings.NewReader(stdin)
	output, _ := cmd.CombinedOutput()
	return string(output), cmd.ProcessState.ExitCode()
}

// If this fails after an update of etcdctl, add its new commands and flags to root.go.
func TestTheCommandsAndGlobalFlagsAreThoseOfEtcdctl(t *testing.T) {
	// list returns the groups of each match in the output.
	list := func(env, args, pattern string) (found []string) {
		output, code := runCtl(t, "127.0.0.1:1", env, args, "")
		require.Zero(t, code, output)
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(output, -1) {
			found = append(found, strings.Join(match[1:], " "))
		}
		require.NotEmpty(t, found, output)
		return found
	}
	const original = originalVariable + "=1"
	const commands = `(?m)^  ([a-z-]+)  +(\S.*)$`
	require.Equal(t, list(original, "help", commands), list("", "help", commands))

	const shorthandNameTypeDefault = `(?m)^ +(-\w, )?(--[a-z-]+)(?:\[\S+\]|( \w+))?  .*?(\(default .*\))?$`
	flags := list("", "options", shorthandNameTypeDefault)
	flags = slices.DeleteFunc(flags, func(flag string) bool { return strings.Contains(flag, "--password-file") })
	require.Equal(t, list(original, "options", shorthandNameTypeDefault), flags)
}

// Each case has endpoints of its own beside the domain, so that a failure cannot reach the default port.
func TestCommandsReachOnlyTheNamedCluster(t *testing.T) {
	serve := func(id uint64) string { return (&fakeEndpoint{id: id, members: []*pb.Member{{ID: id}}}).serve(t) }
	discovered, listed := serve(0xd15c), serve(0x115d)
	endpoints, domain := "ETCDCTL_ENDPOINTS="+listed, " ETCDCTL_DISCOVERY_SRV=example.test"
	port := discovered[strings.LastIndex(discovered, ":"):]
	for _, c := range []struct {
		env, args, want string
		code            int
	}{
		{endpoints, "endpoint status --discovery-srv=example.test", ", d15c, ", 0},
		{endpoints, "-d example.test member list", "d15c, ", 0},
		{endpoints + domain, "endpoint status", ", d15c, ", 0},
		{endpoints + " HOLDFAST_DISCOVERY_SRV=example.test", "endpoint status", ", d15c, ", 0},
		// The fake cluster lacks these methods, and the errors name its endpoint.
		{endpoints, "endpoint health -d example.test", port + " is unhealthy", 1},
		{endpoints, "endpoint hashkv -d example.test", port + " (", 1},
		{endpoints, "defrag -d example.test", port + "]", 1},
		{endpoints, "defrag -d example.test --command-timeout=9s", port + "]", 1},

		{domain, "member list --endpoints=" + listed, "115d, ", 0},
		{domain, "defrag --endpoints=" + listed, listed + "]", 1},
		{"", "endpoint health --endpoints=", "--endpoints is empty", 1},
		{"", "defrag --endpoints=", "--endpoints is empty", 1},
		{"", "member list -d example.test --endpoints=" + listed, "exclude each other", 1},
		{endpoints, "member list -d example.test --insecure-discovery=false", "found no endpoint", 1},
		{endpoints, "member list -d example.test --discovery-srv-name=other", "found no endpoint", 1},
		{endpoints, "version -d other.test", "etcdctl version", 0},
		{endpoints, "get --help -d other.test", "--prefix", 0},
	} {
		output, code := runCtl(t, discovered, c.env, c.args, "")
		assert.Contains(t, output, c.want, c.args)
		assert.Equal(t, c.code, code, "%s: %s", c.args, output)
	}
}

// If the first case fails because etcdctl has learned to compare leases, remove its text from comparisonPanics.
func TestAComparisonThatEtcdctlCannotBuildGetsOneLine(t *testing.T) {
	endpoint := (&fakeEndpoint{}).serve(t)
	for comparison, want := range map[string]string{
		`lease("k") = "1"`: "cannot compare a lease",
		`mod("k") >= "1"`:  "=, !=, < or >",
	} {
		output, code := runCtl(t, endpoint, "", "txn --endpoints="+endpoint, comparison+"\n\nput k v\n\n\n")
		assert.Regexp(t, "^Error: .*"+want+".*\n$", output)
		assert.Equal(t, cobrautl.ExitInvalidInput, code)
	}
}
