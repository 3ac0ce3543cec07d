package audit

import "google.golang.org/grpc/status"

// Automatic logs a step that a member took without a client's call. address and certificate identify the peer that
// asked for it, and may be empty. Empty details are left out.
func (l *Log) Automatic(method, address, certificate string, details map[string]string, err error) {
	if l == nil {
		return
	}
	entry := &line{Client: address, Method: method, Details: map[string]any{"automatic": true}, Outcome: outcome(err), brief: Denied(err)}
	entry.Certificate, entry.Error = entry.cut(certificate), entry.cut(status.Convert(err).Message())
	for name, value := range details {
		if value != "" {
			entry.Details[name] = entry.cut(value)
		}
	}
	l.add(entry)
}
