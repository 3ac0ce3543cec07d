package ctl

import (
	"errors"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/pkg/v3/cobrautl"
)

// comparisonPanics maps the panics with which clientv3.Compare refuses the input of "txn" to messages. They occur
// before the transaction is sent.
var comparisonPanics = map[string]string{
	"bad value":         "txn cannot compare a lease in this version of etcdctl: use a client library or the JSON API",
	"Unknown result op": "malformed comparison: the operator must be =, !=, < or >",
}

// explainComparisons makes "txn" report those comparisons as it does other malformed ones.
func explainComparisons() error {
	txn, _, err := root.Find([]string{"txn"})
	if err != nil {
		return err
	}
	run := txn.Run
	txn.Run = func(cmd *cobra.Command, args []string) {
		defer func() {
			cause := recover()
			if text, _ := cause.(string); comparisonPanics[text] != "" {
				cobrautl.ExitWithError(cobrautl.ExitInvalidInput, errors.New(comparisonPanics[text]))
			} else if cause != nil {
				panic(cause)
			}
		}()
		run(cmd, args)
	}
	return nil
}
