package sim

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/dial"
)

// ctl makes the calls of the etcdctl commands that `holdfast status` advises for a full quota. The real etcdctl
// cannot run in a world, because it dials real sockets and exits the process.
func ctl(ctx context.Context, args []string) error {
	var files certs.Config
	flags := pflag.NewFlagSet("ctl", pflag.ContinueOnError)
	flags.StringVar(&files.CAFile, "cacert", "", "")
	flags.StringVar(&files.CertFile, "cert", "", "")
	flags.StringVar(&files.KeyFile, "key", "", "")
	endpoints, user := flags.StringSlice("endpoints", nil, ""), flags.String("user", "", "")
	timeout := flags.Duration("command-timeout", 5*time.Second, "")
	cluster, physical := flags.Bool("cluster", false, ""), flags.Bool("physical", false, "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	var security *tls.Config
	if files.CAFile != "" {
		store, err := certs.Load(files, slog.New(slog.DiscardHandler))
		if err != nil {
			return err
		}
		security = store.ClientConfig()
	}
	name, password, _ := strings.Cut(*user, ":")
	client, err := clientv3.New(clientv3.Config{
		Endpoints: *endpoints, TLS: security, Username: name, Password: password, Context: ctx, Logger: zap.NewNop(), DialOptions: []grpc.DialOption{dial.Option()},
	})
	if err != nil {
		return err
	}
	defer client.Close()
	switch command := strings.Join(flags.Args(), " "); {
	case command == "alarm disarm":
		_, err = client.AlarmDisarm(ctx, &clientv3.AlarmMember{})
	case command == "defrag":
		err = defragment(ctx, client, *cluster)
	case flags.Arg(0) == "compact":
		err = compact(ctx, client, flags.Arg(1), *physical)
	default:
		err = fmt.Errorf("`ctl %s` is not simulated: call clientv3 instead", command)
	}
	return err
}

func compact(ctx context.Context, client *clientv3.Client, text string, physical bool) error {
	revision, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return err
	}
	var options []clientv3.CompactOption
	if physical {
		options = append(options, clientv3.WithCompactPhysical())
	}
	_, err = client.Compact(ctx, revision, options...)
	return err
}

func defragment(ctx context.Context, client *clientv3.Client, cluster bool) (err error) {
	endpoints := client.Endpoints()
	if cluster {
		list, err := client.MemberList(ctx)
		if err != nil {
			return err
		}
		endpoints = nil
		for _, m := range list.Members {
			endpoints = append(endpoints, m.GetClientURLs()...)
		}
	}
	for _, endpoint := range endpoints {
		_, failed := client.Defragment(ctx, endpoint)
		err = errors.Join(err, failed)
	}
	return err
}
