package authorize

import (
	"context"
	"encoding/base64"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// A command that raises the feature level waits up to levelWait for all members to connect, because scripts
// begin as soon as there is a quorum.
const (
	levelWait = 3 * timing.T
	levelPoll = 50 * time.Millisecond
)

// Service serves logins and changes of the auth state. Its methods block.
type Service struct {
	Backend   *backend.Backend
	Tokens    Tokens
	Passwords *Hasher
	// CheckPorts returns an error if a port of the cluster would bypass auth.
	CheckPorts func(context.Context) error

	refusals refusalLog
}

// Login serves Authenticate.
func (s *Service) Login(ctx context.Context, call *consensusv1.Call, request *pb.AuthenticateRequest) *consensusv1.Answer {
	b := s.Backend
	view, err := b.LinearState(ctx)
	if err != nil {
		return b.Redirect(ctx, call, 0)
	}
	state := view.Auth
	switch {
	case !state.Enabled():
		return b.Failed(ctx, call, rpctypes.ErrGRPCAuthNotEnabled)
	case s.Tokens.Simple != nil && !b.Leads():
		return b.Redirect(ctx, call, b.Raft.Status().Leader)
	}
	if err := s.verify(ctx, state, request); err != nil {
		return b.Failed(ctx, call, err)
	}
	var token string
	if s.Tokens.Simple != nil {
		var command *journalv1.Command
		token, command = s.Tokens.Simple.create()
		command.User, command.AuthRevision = request.GetName(), state.Revision()
		if outcome, err := b.Packer.Await(ctx, propose.Write{Command: command}); err != nil {
			return s.failed(ctx, call, outcome, err)
		}
	}
	now := b.Node.State()
	if now == nil {
		return b.Failed(ctx, call, rpctypes.ErrGRPCStopped)
	}
	if s.Tokens.Simple == nil {
		if token, err = s.issueJWT(request.GetName(), state, now); err != nil {
			return b.Failed(ctx, call, err)
		}
	}
	revision := now.KV.Revision()
	return s.versioned(b.Answer(call, &pb.AuthenticateResponse{Header: b.Header(revision), Token: token}, revision))
}

// verify checks the password, and logs the cause of a refusal, which the client does not get.
func (s *Service) verify(ctx context.Context, state *auth.View, request *pb.AuthenticateRequest) error {
	refuse := func(cause string, err error) error {
		s.refusals.write(s.Backend.Logger, "user", request.GetName(), "cause", cause)
		return err
	}
	user, err := state.User(request.GetName())
	if err != nil { // the name is not logged: it may be a password in the wrong field
		s.refusals.write(s.Backend.Logger, "cause", "the user does not exist")
		return rpctypes.ErrGRPCAuthFailed
	}
	hash, ok := user.PasswordHash()
	switch {
	case !ok:
		return refuse("the user has no password and can only use a certificate", auth.ErrNoPassword)
	case s.Tokens == Tokens{}:
		return refuse("tokens are turned off by --auth-token", rpctypes.ErrGRPCAuthFailed)
	}
	if err = s.Passwords.Verify(ctx, hash, request.GetPassword()); errors.Is(err, rpctypes.ErrGRPCAuthFailed) {
		return refuse("wrong password", err)
	}
	return err
}

// issueJWT returns a token with the current auth revision. It fails if the user's password has changed since
// it was verified.
func (s *Service) issueJWT(user string, verified *auth.View, now *apply.View) (string, error) {
	if since, exists := now.Auth.Since(user); !exists || since > verified.Revision() {
		return "", rpctypes.ErrGRPCAuthFailed
	}
	return s.Tokens.JWT.Issue(user, now.Auth.Revision(), now.Generation())
}

// Change proposes a change of the auth state on behalf of a caller that has passed Check.
func (s *Service) Change(ctx context.Context, call *consensusv1.Call, id Identity, request *pb.InternalRaftRequest) *consensusv1.Answer {
	b := s.Backend
	if !b.Leads() {
		return b.Redirect(ctx, call, b.Raft.Status().Leader)
	}
	if request.GetAuthEnable() != nil {
		if err := s.CheckPorts(ctx); err != nil {
			return b.Failed(ctx, call, err)
		}
	}
	if err := s.prepare(ctx, request); err != nil {
		return b.Failed(ctx, call, err)
	}
	data, err := proto.Marshal(request)
	if err != nil {
		return b.Failed(ctx, call, err)
	}
	return s.Propose(ctx, call, id, &journalv1.Command{Command: &journalv1.Command_Auth{Auth: data}})
}

// Propose proposes a command that may raise the feature level and change the auth state.
func (s *Service) Propose(ctx context.Context, call *consensusv1.Call, id Identity, command *journalv1.Command) *consensusv1.Answer {
	b := s.Backend
	id.Sign(command)
	for end := time.Now().Add(s.Backend.Limits.Timing.Of(levelWait)); ; {
		outcome, err := b.Packer.Await(ctx, propose.Write{Command: command})
		if err == nil {
			return s.versioned(b.Applied(call, outcome))
		}
		if !errors.Is(err, propose.ErrFeatureLevel) || time.Now().After(end) || clock.Pause(ctx, levelPoll) != nil {
			return s.failed(ctx, call, outcome, err)
		}
	}
}

// prepare replaces a password with its hash, so that no plaintext password reaches the Raft log.
func (s *Service) prepare(ctx context.Context, request *pb.InternalRaftRequest) (err error) {
	if add := request.GetAuthUserAdd(); add != nil {
		if add.HashedPassword = ""; !add.GetOptions().GetNoPassword() {
			add.HashedPassword, err = s.hash(ctx, add.GetPassword())
		}
		add.Password = ""
	}
	if change := request.GetAuthUserChangePassword(); change.GetPassword() != "" {
		change.HashedPassword, err = s.hash(ctx, change.GetPassword())
		change.Password = ""
	}
	return err
}

func (s *Service) hash(ctx context.Context, text string) (string, error) {
	hash, err := s.Passwords.Hash(ctx, text)
	return base64.StdEncoding.EncodeToString(hash), err
}

func (s *Service) failed(ctx context.Context, call *consensusv1.Call, outcome propose.Outcome, err error) *consensusv1.Answer {
	if outcome.NotProposed {
		return s.Backend.Refused(ctx, call, err)
	}
	return s.Backend.Failed(ctx, call, err)
}

// versioned adds the current auth version to an answer. That version includes the answered change, because
// the node publishes a new state before it reports the outcomes of the commands in it.
func (s *Service) versioned(answer *consensusv1.Answer) *consensusv1.Answer {
	if state := s.Backend.Node.State(); state != nil {
		answer.AuthVersion = uint64(state.Auth.Version())
	}
	return answer
}
