package dropin

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	listen    = " --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://$NAME:2379"
	listenEnv = " -e ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 -e ETCD_ADVERTISE_CLIENT_URLS=http://$NAME:2379"
	three     = "e1=http://e1:2380,e2=http://e2:2380,e3=http://e3:2380"
)

// setUps are our own, in the styles that projects publish for etcd's image.
var setUps = map[string]setUp{
	"like Milvus: variables and flags with one dash": {
		options: "-v $VOLUME:/etcd -e ETCD_AUTO_COMPACTION_MODE=revision -e ETCD_AUTO_COMPACTION_RETENTION=1000" +
			" -e ETCD_QUOTA_BACKEND_BYTES=4294967296 -e ETCD_SNAPSHOT_COUNT=50000",
		command: "etcd -advertise-client-urls=http://127.0.0.1:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd",
	},
	"like APISIX: only variables, some unknown": {
		options: "-v $VOLUME:/etcd_data -e ETCD_DATA_DIR=/etcd_data -e ETCD_ENABLE_V2=true" +
			" -e ALLOW_NONE_AUTHENTICATION=yes" + listenEnv,
	},
	"like Patroni: three members and no data directory": {
		members: []string{"e1", "e2", "e3"},
		options: "-v $VOLUME:/var/lib/etcd -e ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380 -e ETCD_INITIAL_CLUSTER=" + three +
			" -e ETCD_INITIAL_CLUSTER_STATE=new -e ETCD_INITIAL_CLUSTER_TOKEN=tutorial" +
			" -e ETCD_UNSUPPORTED_ARCH=arm64" + listenEnv,
		command: "etcd --name $NAME --initial-advertise-peer-urls http://$NAME:2380",
	},
	"like etcd's manual: a full path and wildcard URLs": {
		options: "-v $VOLUME:/etcd-data",
		command: "/usr/local/bin/etcd --name s1 --data-dir /etcd-data --listen-client-urls http://0.0.0.0:2379" +
			" --advertise-client-urls http://0.0.0.0:2379 --listen-peer-urls http://0.0.0.0:2380" +
			" --initial-advertise-peer-urls http://0.0.0.0:2380 --initial-cluster s1=http://0.0.0.0:2380" +
			" --log-level info --logger zap --log-outputs stderr",
	},
	"like Vitess: an entry point and another port": {
		options:  "-v $VOLUME:/var/lib/etcd --entrypoint /usr/local/bin/etcd -e ETCDCTL_ENDPOINTS=localhost:4001",
		command:  "--listen-client-urls=http://0.0.0.0:4001 --advertise-client-urls=http://$NAME:4001",
		endpoint: "http://$NAME:4001",
	},
	"like Vault: a file that advertises nothing": {
		options: "-v $VOLUME:/var/lib/etcd -v $FILE:/etc/etcd/etcd.yml:ro",
		command: "etcd --config-file /etc/etcd/etcd.yml",
		config:  "name: vault\nlisten-client-urls: http://0.0.0.0:2379\nlisten-peer-urls: http://0.0.0.0:2380\n",
	},
	"like go-zero: a volume at the default directory": {options: "-v $VOLUME:/var/lib/etcd/default.etcd" + listenEnv},
	"like CoreDNS: a relative data directory": {
		options: "-v $VOLUME:/var/lib/etcd", command: "etcd --data-dir=data/dns" + listen,
	},
	"like Calico: the second directory of the image": {
		options: "-v $VOLUME:/var/etcd", command: "etcd --name calico --data-dir=/var/etcd/calico-data" + listen,
	},
	"like kubeadm: a read-only root without capabilities": {
		options: "-v $VOLUME:/var/lib/etcd --read-only --cap-drop=ALL --security-opt=no-new-privileges",
		command: "etcd --data-dir=/var/lib/etcd --listen-metrics-urls=http://127.0.0.1:2381" + listen,
	},
	// A new volume at /tmp gets that directory's mode.
	"like a hardened chart: a numeric user": {
		options: "-v $VOLUME:/tmp --read-only --user 1001:1001 --workdir /tmp", command: "etcd" + listen,
	},
	"like a hardened chart: a user by name": {
		options: "-v $VOLUME:/tmp --read-only --user nonroot:nonroot", command: "etcd --data-dir=/tmp/data" + listen,
	},
}

func TestSetUpKeepsItsKeys(t *testing.T) {
	for name, s := range setUps {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bothImages(t, func(t *testing.T, image string) {
				p := newProject(t, s)
				p.up(image)
				p.write()
				p.down()
				p.up(image)
				p.read()
			})
		})
	}
}

// These mount their volume where another image than today's etcd image keeps the data.
func TestVolumeOfAnotherImageIsFound(t *testing.T) {
	for name, s := range map[string]setUp{
		"default directory in the root":  {options: "-v $VOLUME:/default.etcd" + listenEnv},
		"relative directory in the root": {options: "-v $VOLUME:/data", command: "etcd --data-dir=data/etcd" + listen},
		"default directory of 0.7":       {options: "-v $VOLUME:/default.holdfast" + listenEnv},
		"Bitnami":                        {options: "-v $VOLUME:/bitnami/etcd -e ALLOW_NONE_AUTHENTICATION=yes" + listenEnv},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, s)
			p.up(*ours)
			p.write()
			p.down()
			p.up(*ours)
			p.read()
		})
	}
}

func TestDataOfTheEarlierImageOpens(t *testing.T) {
	for name, s := range map[string]setUp{
		"default directory": {options: "-v $VOLUME:/default.holdfast" + listenEnv},
		"command holdfast":  {options: "-v $VOLUME:/default.holdfast", command: "holdfast" + listen},
		"relative paths": {
			options: "-v $VOLUME:/state -v $FILE:/etcd.yml", command: "etcd --config-file etcd.yml",
			config: "data-dir: state/data\nwal-dir: state/log\nlisten-client-urls: http://0.0.0.0:2379\n",
		},
		"relative log directory": {
			options: "-v $VOLUME:/state", command: "etcd --data-dir=/state/data --wal-dir=state/log" + listen,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, s)
			p.up(*earlier)
			p.write()
			p.down()
			p.up(*ours)
			p.read()
		})
	}
}

func TestDataOfEtcdIsRefusedUntilItIsConverted(t *testing.T) {
	for name, c := range map[string]struct{ mount, etcdOnly string }{
		"working directory": {mount: "/var/lib/etcd"},
		"default directory": {mount: "/var/lib/etcd/default.etcd"},
		"older image":       {mount: "/default.etcd", etcdOnly: " --workdir /"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			options := "-v $VOLUME:" + c.mount + listenEnv
			p := newProject(t, setUp{options: options + c.etcdOnly})
			p.up(*control)
			p.write()
			p.down()

			p.options = options
			refusal, err := tryDocker(t.Context(), p.runArgs("etcd", *ours, "", "--rm")...)
			require.ErrorContains(t, err, "exit status 1", refusal)
			advice := regexp.MustCompile(`"(holdfast migrate [^"]+)"`).FindStringSubmatch(refusal)
			require.NotNil(t, advice, refusal)
			docker(t, p.runArgs("etcd", *ours, advice[1], "--rm")...)
			p.up(*ours)
			p.read()
		})
	}
}

// memberList returns the member list without what depends on the container's address.
func (p *project) memberList() string {
	p.t.Helper()
	_, rest, _ := strings.Cut(p.inside("etcdctl member list"), ",")
	return strings.ReplaceAll(rest, p.address()+":", "ADDRESS:")
}

const wildcards = " --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://localhost:2379" +
	" --listen-peer-urls=http://0.0.0.0:2380"

func TestAdvertisedURLsAreThoseOfEtcd(t *testing.T) {
	for name, s := range map[string]setUp{
		"no flags":           {},
		"defaults as flags":  {command: "etcd --name m1" + wildcards},
		"another peer port":  {command: "etcd --name m1 --listen-peer-urls=http://0.0.0.0:7001"},
		"the sample cluster": {command: "etcd --name m1 --initial-cluster=default=http://localhost:2380" + wildcards},
		"loopback by number": {
			command: "etcd --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://127.0.0.1:2379",
		},
		"two listeners": {
			command: "etcd --listen-client-urls=http://127.0.0.1:2379,http://0.0.0.0:4001" +
				" --advertise-client-urls=http://localhost:2379",
		},
		"a file": setUps["like Vault: a file that advertises nothing"],
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var lists []string
			for _, image := range []string{*control, *ours} {
				p := newProject(t, s)
				p.up(image)
				p.awaitListed()
				lists = append(lists, p.memberList())
				p.down()
			}
			require.Equal(t, lists[0], lists[1])
		})
	}
}

// awaitListed waits until the first member has published its client URLs.
func (p *project) awaitListed() {
	p.t.Helper()
	require.Eventually(p.t, func() bool {
		logs, _ := tryDocker(p.t.Context(), "logs", p.container(p.members[0])) // a failure ends in the timeout
		return strings.Contains(logs, "ready to serve client requests")
	}, timeout, poll)
}

// The member's ID and peer URL stay, and its client URL follows the container.
func TestMemberKeepsItsIdentityAtAnotherAddress(t *testing.T) {
	for name, c := range map[string]struct {
		first *string
		kill  bool
		flag  string
	}{
		"after a stop":          {first: ours},
		"after a crash":         {first: ours, kill: true},
		"upgraded":              {first: earlier},
		"upgraded, automatic":   {first: earlier, flag: " --auto-membership"},
		"upgraded, after crash": {first: earlier, kill: true},
		"listed as localhost":   {first: ours, flag: " --initial-cluster=default=http://localhost:2380"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, setUp{options: "-v $VOLUME:/data", command: "etcd --data-dir=/data" + wildcards + c.flag})
			p.up(*c.first)
			p.awaitListed()
			before, address := strings.Split(p.inside("etcdctl member list"), ", "), p.address()
			p.inside("etcdctl put greeting hello")
			if c.kill {
				docker(t, "kill", p.container("etcd"))
			}
			p.down()
			p.takeAddress()
			p.up(*ours)
			p.awaitListed()
			require.NotEqual(t, address, p.address())
			const clientURLs = 4
			before[clientURLs] = "http://" + p.address() + ":2379"
			require.Equal(t, before, strings.Split(p.inside("etcdctl member list"), ", "))
			p.read()
			require.Contains(t, p.inside("holdfast status"), "Reads, writes, watches and leases work")
		})
	}
}
