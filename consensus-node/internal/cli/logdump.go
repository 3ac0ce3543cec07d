package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// DumpLine is one line of a log dump.
type DumpLine struct {
	Index    uint64            `json:"index"`
	Term     uint64            `json:"term"`
	Type     string            `json:"type"`
	Requests []json.RawMessage `json:"requests,omitempty"`
}

func declareDump(f *pflag.FlagSet) command.Run {
	var dir datadir.Dir
	f.StringVar(&dir.Path, "data-dir", "", "Data directory of a stopped node.")
	f.StringVar(&dir.WALDir, "wal-dir", "", "Directory of the node's Raft log, if it was started with --wal-dir.")
	command.Mark(f, command.LocalPath, "data-dir", "wal-dir")
	return func(_ context.Context, in command.Input) error {
		if dir.Path == "" && dir.WALDir == "" {
			return failure.New(failure.Config, "--data-dir is empty: set it to the data directory of a stopped node")
		}
		return dumpLog(dir, in.Stdout)
	}
}

// dumpLog prints the entries of a stopped node's log as JSON lines, in the order of writing. An entry
// that a later leader overwrote appears before its replacement.
func dumpLog(location datadir.Dir, stdout io.Writer) (err error) {
	dir, logDir := cmp.Or(location.WALDir, location.Path), location.LogDir()
	lock, err := wal.LockStopped(vfs.OS{}, logDir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return failure.New(failure.Config, fmt.Sprintf("%s holds no raft log: fix --data-dir or --wal-dir", dir))
	case errors.Is(err, vfs.ErrLocked):
		return failure.New(failure.Config, fmt.Sprintf("%s is in use by a running node: stop it first", dir))
	case err != nil:
		return failure.Wrap(failure.Config, "the raft log in "+dir+" cannot be read: fix its permissions", err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	encoder := json.NewEncoder(stdout)
	err = wal.Dump(vfs.OS{}, logDir, func(record wal.Record) error {
		if record.Kind != wal.RecordEntry {
			return nil
		}
		line, err := dumpEntry(record.Entry)
		if err != nil {
			return err
		}
		return encoder.Encode(line)
	})
	if _, ok := errors.AsType[*wal.DamageError](err); ok {
		return failure.Wrap(failure.Storage, "the raft log is damaged", err)
	}
	return err
}

func dumpEntry(entry *raftpb.Entry) (DumpLine, error) {
	line := DumpLine{Index: entry.GetIndex(), Term: entry.GetTerm(), Type: entry.GetType().String()}
	if len(entry.GetData()) == 0 {
		return line, nil
	}
	if entry.GetType() != raftpb.EntryNormal {
		request, err := dumpConfChange(entry)
		line.Requests = []json.RawMessage{request}
		return line, err
	}
	commands := &journalv1.Entry{}
	if err := commands.UnmarshalVT(entry.GetData()); err != nil {
		return line, fmt.Errorf("entry %d is not readable: %w", entry.GetIndex(), err)
	}
	for _, write := range commands.GetCommands() {
		request, err := dumpCommand(write)
		if err != nil {
			return line, fmt.Errorf("entry %d: %w", entry.GetIndex(), err)
		}
		line.Requests = append(line.Requests, request)
	}
	return line, nil
}

// dumpConfChange encodes a membership change of either version, with its member attributes.
func dumpConfChange(entry *raftpb.Entry) (json.RawMessage, error) {
	type change struct {
		Type   string `json:"type"`
		NodeID string `json:"nodeId"`
	}
	all, err := node.DecodeConfChange(entry)
	if err != nil {
		return nil, fmt.Errorf("membership change %d is not readable: %w", entry.GetIndex(), err)
	}
	changes := []change{}
	for _, c := range all.GetChanges() {
		changes = append(changes, change{c.GetType().String(), fmt.Sprintf("%x", c.GetNodeId())})
	}
	shown := map[string]any{"changes": changes}
	if len(all.GetContext()) > 0 {
		member := &journalv1.MemberContext{}
		if err := member.UnmarshalVT(all.GetContext()); err != nil {
			return nil, fmt.Errorf("the member of membership change %d is not readable: %w", entry.GetIndex(), err)
		}
		text, err := protojson.Marshal(member)
		if err != nil {
			return nil, err
		}
		shown["member"] = json.RawMessage(text)
	}
	return json.Marshal(map[string]any{"confChange": shown})
}

// dumpCommand encodes a command with its etcd request decoded.
func dumpCommand(write *journalv1.Command) (json.RawMessage, error) {
	kind, request, data := "", proto.Message(nil), []byte(nil)
	switch c := write.GetCommand().(type) {
	case *journalv1.Command_Put:
		kind, request, data = "put", &pb.PutRequest{}, c.Put
	case *journalv1.Command_DeleteRange:
		kind, request, data = "deleteRange", &pb.DeleteRangeRequest{}, c.DeleteRange
	case *journalv1.Command_Txn:
		kind, request, data = "txn", &pb.TxnRequest{}, c.Txn
	case *journalv1.Command_Compact:
		kind, request, data = "compact", &pb.CompactionRequest{}, c.Compact
	case *journalv1.Command_LeaseGrant:
		kind, request, data = "leaseGrant", &pb.LeaseGrantRequest{}, c.LeaseGrant
	case *journalv1.Command_LeaseRevoke:
		kind, request, data = "leaseRevoke", &pb.LeaseRevokeRequest{}, c.LeaseRevoke
	case *journalv1.Command_Alarm:
		kind, request, data = "alarm", &pb.AlarmRequest{}, c.Alarm
	case *journalv1.Command_Auth:
		kind, request, data = "auth", &pb.InternalRaftRequest{}, c.Auth
	default:
		return protojson.Marshal(write)
	}
	if err := proto.Unmarshal(data, request); err != nil {
		return nil, fmt.Errorf("request of command %x is not readable: %w", write.GetId(), err)
	}
	if change, ok := request.(*pb.InternalRaftRequest); ok {
		omitPasswordHashes(change)
	}
	shown, err := protojson.Marshal(request)
	if err != nil {
		return nil, err
	}
	fields := map[string]any{"id": fmt.Sprintf("%x", write.GetId()), kind: json.RawMessage(shown)}
	if user := write.GetUser(); user != "" {
		fields["user"] = user
	}
	return json.Marshal(fields)
}

// omitPasswordHashes removes what a dump in a bug report must not contain.
func omitPasswordHashes(change *pb.InternalRaftRequest) {
	if add := change.GetAuthUserAdd(); add != nil {
		add.HashedPassword = ""
	}
	if set := change.GetAuthUserChangePassword(); set != nil {
		set.HashedPassword = ""
	}
}
