package httpapi

import (
	"context"
	"encoding/json"
	"expvar"
	"net/http"
	"runtime"
	"syscall"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/config"
)

// Vars serves etcd's /debug/vars. It does not use expvar's handler, which would show credentials in the
// command line, and the variables of a program that embeds a member.
func (a *API) Vars(w http.ResponseWriter, r *http.Request) {
	if !get(w, r) {
		return
	}
	var args []string
	_ = json.Unmarshal([]byte(expvar.Get("cmdline").String()), &args) // always a list of strings
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	var files syscall.Rlimit
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) // 0 if unknown, as in etcd
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_ = json.NewEncoder(w).Encode(map[string]any{ // fails only if the client has gone
		"cmdline": config.RedactArgs(args), "file_descriptor_limit": files.Cur, "memstats": &memory, "raft.status": a.raftStatus(r.Context()),
	})
}

// raftStatus returns nil if no member answers, or if its release does not report the status.
func (a *API) raftStatus(ctx context.Context) json.RawMessage {
	description, _ := a.describe(ctx, 0, &statusv1.DescribeRequest{RaftStatus: true})
	return description.GetRaftStatus()
}
