package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRedact(t *testing.T) {
	for text, want := range map[string]string{
		"nats://SECRET@host:4222":                         "nats://xxxxx@host:4222",
		"nats://user:SEC@RET@host":                        "nats://xxxxx@host",
		"nats://user:SEC,R/E?T@host:4222":                 "nats://xxxxx@host:4222",
		"nats://SECRET@a:1,tls://u:SECRET@b:2,nats://c:3": "nats://xxxxx@a:1,tls://xxxxx@b:2,nats://c:3",
		"a=http://h:1,b=http://u:SECRET@h:2":              "a=http://h:1,b=http://xxxxx@h:2",
		`dial "user:SECRET@[::1]:4222" failed`:            `dial "xxxxx@[::1]:4222" failed`,
		"wss://host:443/?token=SECRET":                    "wss://host:443/?xxxxx",
		"/var/lib/holdfast@blue is in use":                "/var/lib/holdfast@blue is in use",
		"http://host:2380 and member etcd@node1":          "http://host:2380 and member etcd@node1",
	} {
		require.Equal(t, want, Redact(text))
	}
}

func TestRedactArgs(t *testing.T) {
	require.Equal(t,
		[]string{"proxy", "--nats-url=xxxxx@host", "--nats-url", "nats://xxxxx@a,nats://xxxxx@b", "--name=p1"},
		RedactArgs([]string{"proxy", "--nats-url=SECRET@host", "--nats-url", `nats://u:SE CR"ET@a,nats://SECRET@b`, "--name=p1"}))
}

func TestRedactPasswords(t *testing.T) {
	require.Equal(t, []string{"--discovery-password=xxxxx", "-discovery-user", "xxxxx", "--name=a"},
		RedactArgs([]string{"--discovery-password=SECRET", "-discovery-user", "u:SECRET", "--name=a"}))
}

func TestRedactTokens(t *testing.T) {
	require.Equal(t, []string{"--initial-cluster-token", "xxxxx", "--discovery-token=xxxxx"},
		RedactArgs([]string{"--initial-cluster-token", "SECRET", "--discovery-token=SECRET"}))
}
