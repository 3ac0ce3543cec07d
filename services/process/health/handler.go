package health

import (
	"encoding/json"
	"net/http"
)

// Handler serves /health in etcd's format: 200 if check returns nil, and otherwise 503 with the
// error as the reason.
func Handler(check func() error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		answer, code := struct {
			Health string `json:"health"`
			Reason string `json:"reason"`
		}{Health: "true"}, http.StatusOK
		if err := check(); err != nil {
			answer.Health, answer.Reason, code = "false", err.Error(), http.StatusServiceUnavailable
		}
		body, _ := json.Marshal(answer) // cannot fail: it has only strings
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(code)
		_, _ = w.Write(body) // fails only if the client has gone
	})
}
