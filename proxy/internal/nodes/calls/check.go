package calls

import (
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// check asks any node to validate a call for which there is no leader, so that an invalid request
// fails immediately, as in etcd. The call itself is not sent, and may still wait for a leader.
func (a *attempts) check(table *routing.Table) (*consensusv1.Answer, routing.Outcome) {
	endpoint, ok := table.First(routing.Query{Class: routing.Serializable})
	if !ok || a.checked || a.call.RequireLeader { // "no leader" takes precedence over validation
		return nil, routing.NotSent
	}
	check := a.client.begin(a.ctx, &Call{
		Method: consensusv1.Method_METHOD_CHECK, Checked: a.call.Method, Class: routing.Linearizable, Request: a.call.Request,
	})
	check.began, check.over, check.needsQuorum = a.began, a.over, a.needsQuorum
	answer, outcome := check.ask(routing.Candidate{Endpoint: endpoint}, table)
	a.checked = outcome == routing.Answered
	var fault consensusv1.Answer
	if !a.checked || proto.Unmarshal(answer.GetResponse(), &fault) != nil || fault.GetCode() == 0 {
		return nil, routing.NotSent
	}
	return &fault, routing.Answered
}

// proposed reports whether etcd passes the call through its Raft log. Such a call waits for a leader until
// its context ends; the others time out with one of etcd's errors.
func proposed(call *Call) bool {
	if call.Method == consensusv1.Method_METHOD_AUTHENTICATE { // etcd begins it with a linearizable read
		return false
	}
	// Even listing alarms is proposed.
	return call.Class == routing.Write || call.Work == routing.Control && api.MethodByID(call.Method).MayWrite
}
