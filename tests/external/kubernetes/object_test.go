package kubernetes

const namespace = "workload"

// resources are the kinds of objects that the workload writes.
var resources = []string{"configmaps", "events"}

// collection returns the API server's path of the workload's objects.
func collection(resource string) string { return "/api/v1/namespaces/" + namespace + "/" + resource }

// keyPrefix returns the store's prefix of the workload's objects.
func keyPrefix(resource string) string { return "/registry/" + resource + "/" + namespace + "/" }

// object is the part of a Kubernetes object that the tests use.
type object struct {
	Metadata       metadata          `json:"metadata"`
	InvolvedObject map[string]string `json:"involvedObject,omitempty"`
}

type metadata struct {
	Name            string      `json:"name"`
	ResourceVersion int64       `json:"resourceVersion,string,omitempty"`
	Annotations     annotations `json:"annotations"`
}

type annotations struct {
	// Writes is 1 in a new object and rises by one with each update, so a gap shows a missed change.
	Writes int `json:"writes,string"`
}

// nextObject returns the object to write after current, which has only a name if it does not exist.
func nextObject(resource string, current metadata) object {
	current.Annotations.Writes++
	next := object{Metadata: current}
	if resource == "events" {
		next.InvolvedObject = map[string]string{"namespace": namespace}
	}
	return next
}

// versions has the resource version of each object, by name.
type versions map[string]int64

// The types of changes, as Kubernetes names them.
const (
	added    = "ADDED"
	modified = "MODIFIED"
	deleted  = "DELETED"
)

// change is a write, as its writer or an informer saw it. Object is the state after the write, or the
// last state of a deleted object.
type change struct {
	Type   string
	Object metadata
}
