package kubeadm

import (
	"encoding/json"
	"flag"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/realnode"
)

var focus = flag.String("focus", "", "Run only the conformance tests that match this regular expression.")

// Every conformance test of sig-api-machinery that passes on etcd passes on Holdfast.
func TestConformance(t *testing.T) {
	var failed []string
	t.Run("holdfast", func(t *testing.T) { failed = runConformance(t, imageConfig(t), *focus) })
	if len(failed) == 0 {
		return
	}
	t.Run("etcd", func(t *testing.T) {
		var patterns []string
		for _, name := range failed {
			patterns = append(patterns, regexp.QuoteMeta(name))
		}
		failedOnEtcd := runConformance(t, "", strings.Join(patterns, "|"))
		for _, name := range failed {
			if !slices.Contains(failedOnEtcd, name) {
				t.Error("fails only on Holdfast:", name)
			}
		}
	})
}

// runConformance runs the tests that match a pattern on a new cluster, and returns the names of those that fail.
func runConformance(t *testing.T, storeConfig, pattern string) []string {
	n := startCluster(t, realnode.Config{
		// One test waits for two compactions, and three fill the node with pods.
		Cluster: storeConfig + "apiServer: {extraArgs: [{name: etcd-compaction-interval, value: 1m}]}",
		Kubelet: "maxPods: 40",
	}).first
	buildTestImages(t, n)
	n.Run(t, "ln -s $(command -v conformance) conformance.test") // ginkgo needs the suffix
	ginkgo := n.Command(t.Context(), "ginkgo", "--procs=6", "--no-color", "--silence-skips", "--timeout=40m",
		"--label-filter=sig-api-machinery && Conformance", "--focus="+pattern,
		"--output-dir=/var/log", "--json-report=conformance.json", "./conformance.test", "--", "--provider=skeleton")
	ginkgo.Stdout = os.Stdout
	ginkgo.Stderr = os.Stderr
	err := ginkgo.Run()
	passed, failed := readReport(t, n.Path("/var/log/conformance.json"))
	t.Logf("%d passed and %d failed\n%s", len(passed), len(failed), strings.Join(failed, "\n"))
	if len(failed) == 0 {
		must(t, err)
	}
	// If no test at all can pass, the comparison with etcd shows nothing.
	if len(passed) == 0 && (pattern == "" || len(failed) == 0) {
		t.Fatal("no test passed")
	}
	return failed
}

func buildTestImages(t *testing.T, n *realnode.Node) {
	programs := map[string]string{
		"agnhost":          "agnhost",
		"etcd":             "etcd",  // the sample API server's own store
		"nginx":            "pause", // the tests only create and delete these pods
		"pause":            "pause",
		"sample-apiserver": "sample-apiserver",
	}
	for image := range strings.FieldsSeq(n.Run(t, "conformance --list-images")) {
		name, _, _ := strings.Cut(path.Base(image), ":")
		if program, ok := programs[name]; ok {
			n.BuildImage(t, image, program)
		}
	}
}

func readReport(t *testing.T, file string) (passed, failed []string) {
	data, err := os.ReadFile(file)
	must(t, err)
	var suites []struct {
		SpecialSuiteFailureReasons []string
		SpecReports                []struct {
			ContainerHierarchyTexts           []string
			LeafNodeType, LeafNodeText, State string
		}
	}
	must(t, json.Unmarshal(data, &suites))
	for _, suite := range suites {
		if len(suite.SpecialSuiteFailureReasons) > 0 {
			t.Fatal("the tests did not finish:", suite.SpecialSuiteFailureReasons)
		}
		for _, spec := range suite.SpecReports {
			if spec.LeafNodeType != "It" || spec.State == "skipped" {
				continue
			}
			name := strings.Join(append(spec.ContainerHierarchyTexts, spec.LeafNodeText), " ")
			if spec.State == "passed" {
				passed = append(passed, name)
			} else {
				failed = append(failed, name)
			}
		}
	}
	return passed, failed
}
