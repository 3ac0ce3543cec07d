package kubeadm

import (
	"fmt"
	"strings"
	"testing"
)

// ignoredChecks fail on a test node, which may have cgroup v1 and has no CoreDNS Deployment.
const ignoredChecks = "SystemVerification,CoreDNSUnsupportedPlugins,CoreDNSMigration"

// recordConfig replaces the field etcd of the ClusterConfiguration, with a script as kubectl's editor.
func (c *cluster) recordConfig(t *testing.T, config string) {
	t.Helper()
	indented := strings.ReplaceAll("\n"+config+"    dataDir: /var/lib/etcd", "\n", "\\\n    ")
	c.first.WriteFile(t, "/var/tmp/edit.sed", "/^    etcd:/,/^    [^ ]/{/^     /d}\n/^    etcd:/c"+indented+"\n")
	c.first.Run(t, "export KUBE_EDITOR='sed -i -f /var/tmp/edit.sed'\n"+blocks(t, "Record the image", 2)[0])
}

// upgrade rolls out a higher tag of the same image, and the page's list of peer names.
func (c *cluster) upgrade(t *testing.T) {
	const tag = "2.0.0"
	next := withTag(*image, tag)
	c.onAll(t, fmt.Sprintf(`name=$(ctr -n k8s.io images list -q | grep -F %s)
		ctr -n k8s.io images tag $name ${name%%:*}:%s`, *image, tag))
	c.recordConfig(t, withTag(imageConfig(t), tag)+blocks(t, "Check the cluster", 2)[1])
	c.onAll(t, blocks(t, "Record the image", 2)[1])

	const onTestNode = " --ignore-preflight-errors " + ignoredChecks
	commands := blocks(t, "Upgrade", 2)
	c.whileWriting(t, c.Nodes, func() {
		c.first.Run(t, strings.TrimSpace(commands[0])+onTestNode+" --yes")
		for _, n := range c.Nodes[1:] {
			n.Run(t, strings.TrimSpace(commands[1])+onTestNode)
		}
		c.awaitImage(t, next)
	})
	c.awaitOK(t)
}

const impatientUpgrade = `apiVersion: kubeadm.k8s.io/v1beta4
kind: UpgradeConfiguration
apply: {kubernetesVersion: %s, forceUpgrade: true, ignorePreflightErrors: [` + ignoredChecks + `]}
timeouts: {upgradeManifests: 40s}
`

// upgradeWithoutRecord lets kubeadm start etcd on the converted directory. It must not serve the data from before
// the move.
func (c *cluster) upgradeWithoutRecord(t *testing.T) {
	c.first.WriteFile(t, "/var/tmp/upgrade.yaml", fmt.Sprintf(impatientUpgrade, c.Version(t)))
	c.whileWriting(t, c.Nodes, func() {
		output, err := c.first.Try(t.Context(), "kubeadm upgrade apply --config /var/tmp/upgrade.yaml")
		if err == nil || !strings.Contains(output, "Etcd was rolled back and is now available") {
			t.Fatalf("kubeadm did not roll back: %v\n%s", err, output)
		}
		c.awaitImage(t, *image)
	})
}
