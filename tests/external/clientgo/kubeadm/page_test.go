package kubeadm

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
)

var image = flag.String("image", "", "The image holdfast/etcd in Docker, with the tag that `make images` prints.")

var (
	codeBlock  = regexp.MustCompile("(?s)```\\w+\n(.*?) *```")
	exampleTag = regexp.MustCompile(`(imageTag: |holdfast/etcd:)\S+`)
)

// blocks returns the code blocks under a heading of the page, with the tag of the tested image. The caller says how
// many it expects, so that a new one cannot go untested.
func blocks(t *testing.T, heading string, count int) []string {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/kubeadm.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	_, tag, _ := strings.Cut(*image, ":")
	var found []string
	for _, match := range codeBlock.FindAllStringSubmatch(section, -1) {
		found = append(found, withTag(match[1], tag))
	}
	if len(found) != count {
		t.Fatalf("the section %q has %d code blocks, want %d", heading, len(found), count)
	}
	return found
}

func withTag(block, tag string) string { return exampleTag.ReplaceAllString(block, "${1}"+tag) }

func imageConfig(t *testing.T) string { return blocks(t, "Create a cluster", 1)[0] }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
