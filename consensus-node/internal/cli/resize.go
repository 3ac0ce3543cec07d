package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// resizeTimeout is how long resize keeps trying.
const resizeTimeout = 60 * timing.T

func resizeCommand() command.Command {
	return process.AsPeer(command.Command{
		Name:    "resize",
		Summary: "Remove the members that --initial-cluster does not list, and let those that it lists join.",
		ServerFlags: []string{
			"initial-cluster", "initial-cluster-token", "config-file", "heartbeat-interval", "election-timeout",
			"peer-trusted-ca-file", "peer-cert-file", "peer-key-file", "peer-client-cert-file", "peer-client-key-file",
			"cluster-secret-file",
		},
	}, resize)
}

func resize(ctx context.Context, flags *pflag.FlagSet, p *process.Process) error {
	listed := flags.Lookup("initial-cluster").Value.String()
	if listed == "" {
		return failure.New(failure.Config, "--initial-cluster is empty: list the members that the cluster should have, as name=url,name=url")
	}
	cluster, err := config.ParseCluster(listed)
	if err != nil {
		return err
	}
	request := &peerv1.ReconcileRequest{
		Goal: automember.Resize, Token: flags.Lookup("initial-cluster-token").Value.String(), Names: slices.Sorted(maps.Keys(cluster)),
	}
	heartbeat, _ := flags.GetUint("heartbeat-interval") // both are among the ServerFlags
	election, _ := flags.GetUint("election-timeout")
	model := timing.OfMilliseconds(heartbeat, election)
	client, waiting := peers.Client{Network: p.Network, Timing: model}, peers.Waiting{Log: p.Logger, Message: "waiting to resize the cluster"}
	named := ""
	for began := time.Now(); ; {
		leader, wait := client.Inspect(ctx, cluster.PeerURLs("")).Leader()
		if leader != nil {
			if name := fmt.Sprintf("cluster %x", leader.GetClusterId()); name != named {
				named = name
				fmt.Fprintf(p.Stdout, "Changing %s at %s.\n", name, strings.Join(leader.GetLeaderUrls(), ","))
			}
			wait = client.Reconcile(ctx, leader.GetLeaderUrls(), request).GetWait()
		}
		if wait == "" {
			const result = "Changed %s. The cluster is resized to %s. " +
				"Start those that do not run, and stop all other members.\n"
			_, err := fmt.Fprintf(p.Stdout, result, named, strings.Join(request.GetNames(), ", "))
			return err
		}
		if time.Since(began) > model.Of(resizeTimeout) || clock.Pause(ctx, waiting.Note(wait)) != nil {
			return failure.New(failure.Unavailable, "the resize is not complete, so stop no member, and run it again: "+wait)
		}
	}
}
