package node

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Output returns the standard output of the running containers in a namespace.
func (n *Node) Output(ctx context.Context, namespace string) (string, error) {
	ids, err := docker(ctx, "ps", "--quiet", "--filter=network="+n.network.name, "--filter=label=namespace="+namespace)
	if err != nil {
		return "", err
	}
	var all strings.Builder
	for id := range strings.FieldsSeq(ids) {
		output, err := docker(ctx, "logs", id)
		if err != nil {
			return "", err
		}
		fmt.Fprintln(&all, output)
	}
	return all.String(), nil
}

// saveLog appends the output of a container that has exited to its pod's log file.
func (c *container) saveLog(ctx context.Context) error {
	dir := filepath.Join(c.node.Dir, "logs", c.pod.Namespace)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(dir, c.pod.Name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	fmt.Fprintf(file, "==== %s at %s\n", c.spec.Name, c.address)
	cmd := exec.CommandContext(ctx, "docker", "logs", c.id)
	cmd.Stdout, cmd.Stderr = file, file
	return cmd.Run()
}
