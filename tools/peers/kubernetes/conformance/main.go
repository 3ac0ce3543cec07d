// Command conformance runs the end-to-end tests of Kubernetes' sig-api-machinery. It takes the flags of e2e.test,
// which has the tests of every group and takes far longer to compile.
package main

import (
	"flag"
	"os"
	"testing"

	"github.com/onsi/ginkgo/v2"
	"github.com/onsi/gomega"
	_ "k8s.io/kubernetes/test/e2e/apimachinery"
	"k8s.io/kubernetes/test/e2e/framework"
)

// ignoreFailure stands in for a testing.T. RunSpecs also returns the outcome.
type ignoreFailure struct{}

func (ignoreFailure) Fail() {}

func main() {
	testing.Init()
	framework.RegisterCommonFlags(flag.CommandLine)
	framework.RegisterClusterFlags(flag.CommandLine)
	flag.Parse()
	framework.AfterReadingAllFlags(&framework.TestContext)
	gomega.RegisterFailHandler(framework.Fail)

	suite, reporter := framework.CreateGinkgoConfig()
	passed := ginkgo.RunSpecs(ignoreFailure{}, "sig-api-machinery", suite, reporter)
	if !passed {
		os.Exit(1)
	}
}
