package connect

import (
	"fmt"
	"io"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/config"
)

func (c *Client) noteCluster(response any) {
	if r, ok := response.(interface{ GetHeader() *pb.ResponseHeader }); ok && r.GetHeader().GetClusterId() != 0 {
		c.clusterID.Store(r.GetHeader().GetClusterId())
	}
}

// Identified reports whether a response has shown the cluster's ID.
func (c *Client) Identified() bool { return c.clusterID.Load() != 0 }

// Name returns "cluster ID at ENDPOINTS", without the ID until a response has shown it. The ID alone would not do,
// because all clusters with the default flags have the same.
func (c *Client) Name() string {
	endpoints := config.Redact(strings.Join(c.endpoints, ","))
	if id := c.clusterID.Load(); id != 0 {
		return fmt.Sprintf("cluster %x at %s", id, endpoints)
	}
	return "the cluster at " + endpoints
}

// Announce names the cluster before a command changes it, or shows what it would change. Like ReportChanged, it is
// for standard error, because programs read the standard output.
func (c *Client) Announce(stderr io.Writer, dryRun bool) {
	if dryRun {
		fmt.Fprintf(stderr, "This is a dry run for %s.\n", c.Name())
	} else {
		fmt.Fprintf(stderr, "This applies to %s.\n", c.Name())
	}
}

// ReportChanged names the cluster after a command has changed it.
func (c *Client) ReportChanged(stderr io.Writer) { fmt.Fprintf(stderr, "Changed %s.\n", c.Name()) }
