package ctl

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/client/pkg/v3/logutil"
	"go.uber.org/zap"
	"go.uber.org/zap/buffer"
	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc/grpclog"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// masked replaces a secret, as in config.Redact.
const masked = "xxxxx"

// hideSecrets keeps passwords and tokens out of etcdctl's debug output, logs and errors.
func hideSecrets() error {
	hide := func(string) string { return masked }
	for name, show := range map[string]func(string) string{
		"password": hide, "auth-jwt-token": hide, "user": hidePassword, "debug": redactGRPCLog,
	} {
		flag := root.PersistentFlags().Lookup(name)
		flag.Value = shownAs{flag.Value, show}
	}
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return command.RedactFlagError(err) })

	mirror, _, err := root.Find([]string{"make-mirror"})
	if err != nil {
		return err
	}
	mirror.PreRunE = func(_ *cobra.Command, destination []string) (err error) {
		for i := 0; i < len(destination) && err == nil; i++ {
			destination[i], err = command.WithoutCredentials(destination[i])
		}
		return err
	}

	const encoding = "json-without-variables"
	logutil.DefaultZapLoggerConfig.Encoding = encoding
	return zap.RegisterEncoder(encoding, func(c zapcore.EncoderConfig) (zapcore.Encoder, error) {
		return withoutVariables{zapcore.NewJSONEncoder(c)}, nil
	})
}

// dropCredentials removes the credentials from each --endpoints in args. It works on the text, because etcdctl may take
// that flag for the value of another one, and quote it in an error.
func dropCredentials(args []string) (err error) {
	for i := 0; i < len(args) && args[i] != "--" && err == nil; i++ {
		switch name, list, hasValue := strings.Cut(args[i], "="); {
		case name != "--endpoints" && name != "-endpoints":
		case hasValue:
			list, err = command.WithoutCredentials(list)
			args[i] = name + "=" + list
		case i+1 < len(args):
			i++
			args[i], err = command.WithoutCredentials(args[i])
		}
	}
	return err
}

// shownAs is the value of a flag that --debug lists as another text. That list uses Format, and the commands String.
type shownAs struct {
	pflag.Value
	show func(string) string
}

func (v shownAs) Format(out fmt.State, _ rune) {
	if text := v.String(); text != "" {
		_, _ = io.WriteString(out, v.show(text)) // it writes to a buffer
	}
}

// hidePassword masks the password in the value of --user.
func hidePassword(user string) string {
	if name, _, found := strings.Cut(user, ":"); found {
		return name + ":" + masked
	}
	return user
}

// redactGRPCLog replaces the gRPC logger of --debug, which would print the password in HTTPS_PROXY, and returns its
// argument. etcdctl installs that logger, lists the flags and connects, so the list is the only moment for this.
func redactGRPCLog(debug string) string {
	const verbosity = 4 // as in etcdctl
	out := redacting{os.Stderr}
	grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(out, out, out, verbosity))
	return debug
}

// redacting is a writer that masks the credentials of URLs. Each write must be a whole message.
type redacting struct{ io.Writer }

func (w redacting) Write(message []byte) (int, error) {
	_, err := io.WriteString(w.Writer, config.Redact(string(message)))
	return len(message), err
}

// withoutVariables is a log encoder that drops the values of environment variables. etcdctl logs each that it does
// not know, such as a misspelled ETCDCTL_PASSWORD. It also escapes unprintable characters.
type withoutVariables struct{ zapcore.Encoder }

func (e withoutVariables) Clone() zapcore.Encoder { return withoutVariables{e.Encoder.Clone()} }

func (e withoutVariables) EncodeEntry(entry zapcore.Entry, fields []zapcore.Field) (*buffer.Buffer, error) {
	for i, field := range fields {
		if field.Key == "environment-variable" {
			fields[i].String, _, _ = strings.Cut(field.String, "=")
		}
	}
	line, err := e.Encoder.EncodeEntry(entry, fields)
	if err == nil {
		escaped := string(logging.EscapeJSON(line.Bytes()))
		line.Reset()
		line.AppendString(escaped)
	}
	return line, err
}
