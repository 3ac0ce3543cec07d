package describe

import (
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/services/config"
)

// compareInitialCluster returns a warning if the value of --initial-cluster lists other peer URLs than the
// members have, and otherwise "". Unless mustBeComplete is set, the flag may leave members out: it does after every
// `member add`, and kubeadm rewrites it at each upgrade to list only the member itself.
func compareInitialCluster(flag string, actual []string, mustBeComplete bool) string {
	cluster, err := config.ParseCluster(flag)
	if err != nil { // the flag is not set
		return ""
	}
	listed := cluster.PeerURLs("")
	extra := without(listed, actual)
	if extra == "" && !mustBeComplete {
		return ""
	}
	var differences []string
	if missing := without(actual, listed); missing != "" {
		differences = append(differences, "missing: "+missing)
	}
	if extra != "" {
		differences = append(differences, "not in the cluster: "+extra)
	}
	if differences == nil {
		return ""
	}
	return strings.ToValidUTF8("--initial-cluster differs from the member list ("+strings.Join(differences, "; ")+
		"); update the flag, which takes effect if this member starts without its data", "?")
}

// without lists the URLs that are not among the others.
func without(urls, others []string) string {
	return strings.Join(slices.DeleteFunc(slices.Sorted(slices.Values(urls)), func(u string) bool { return slices.Contains(others, u) }), ", ")
}
