package gateway

import (
	"cmp"
	"net/http"
	"strings"
	"sync"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/holdfastdb/holdfast/services/api"
)

// Refusals receives the requests that are refused before they become a call, for the audit log. method is
// the name of the gRPC method at the request's path, or "HTTP" if there is none. It may be nil.
type Refusals func(r *http.Request, method string, err error)

func (f Refusals) report(r *http.Request, err error) {
	if f != nil {
		f(r, cmp.Or(methodsByPath()[strings.Replace(r.URL.Path, "/v3beta/", "/v3/", 1)], "HTTP"), err)
	}
}

// deny answers a request whose sender may not use the API.
func (f Refusals) deny(w http.ResponseWriter, r *http.Request, text string, code int) {
	f.report(r, status.Error(codes.PermissionDenied, text))
	http.Error(w, text, code)
}

// methodsByPath maps each path of the JSON API to the name of its method.
var methodsByPath = sync.OnceValue(func() map[string]string {
	names := map[string]string{}
	for m := range api.Methods() {
		schema, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(m.Service + "." + m.Name))
		if err != nil { // an internal call
			continue
		}
		rule, _ := proto.GetExtension(schema.Options(), annotations.E_Http).(*annotations.HttpRule)
		for _, binding := range append([]*annotations.HttpRule{rule}, rule.GetAdditionalBindings()...) {
			if path := binding.GetPost(); path != "" {
				names[path] = m.Name
			}
		}
	}
	return names
})
