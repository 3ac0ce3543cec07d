package kubernetes

import "google.golang.org/protobuf/encoding/protowire"

// schema names fields of a message. Kubernetes never renumbers a field, so a schema can be incomplete but
// does not become wrong.
type schema map[protowire.Number]fieldSpec

type fieldSpec struct {
	name    string
	format  format
	fields  schema     // of asMessage
	element *fieldSpec // of asMap
}

type format int

const (
	asGuessed format = iota
	asText
	asBool
	asTime
	// asWrapped is a message whose only field is text, such as a Quantity.
	asWrapped
	asMessage
	asMap
)

func named(name string) fieldSpec   { return fieldSpec{name: name} }
func boolean(name string) fieldSpec { return fieldSpec{name: name, format: asBool} }
func instant(name string) fieldSpec { return fieldSpec{name: name, format: asTime} }
func wrapped(name string) fieldSpec { return fieldSpec{name: name, format: asWrapped} }

func nested(name string, fields schema) fieldSpec {
	return fieldSpec{name: name, format: asMessage, fields: fields}
}

func mapOf(name string, element format) fieldSpec {
	return fieldSpec{name: name, format: asMap, element: &fieldSpec{format: element}}
}

// kinds has the most common kinds by API version and name. Any other has only its metadata named.
var kinds = map[string]schema{
	"v1 ConfigMap": {
		1: metadata, 2: mapOf("data", asText), 3: mapOf("binaryData", asText), 4: boolean("immutable"),
	},
	"v1 Secret":  {1: metadata, 2: mapOf("data", asText), 3: named("type"), 5: boolean("immutable")},
	"v1 Pod":     {1: metadata, 2: nested("spec", podSpec), 3: nested("status", podStatus)},
	"v1 Node":    {1: metadata, 2: nested("spec", nodeSpec), 3: nested("status", nodeStatus)},
	"v1 Service": {1: metadata, 2: nested("spec", serviceSpec), 3: named("status")},
	"v1 Event": {
		1: metadata, 2: nested("involvedObject", reference), 3: named("reason"), 4: named("message"),
		5: named("source"), 6: instant("firstTimestamp"), 7: instant("lastTimestamp"), 8: named("count"),
		9: named("type"), 10: instant("eventTime"), 14: named("reportingComponent"),
	},
	"apps/v1 Deployment":           {1: metadata, 2: nested("spec", replicatedSpec), 3: nested("status", deploymentStatus)},
	"apps/v1 ReplicaSet":           {1: metadata, 2: nested("spec", replicatedSpec), 3: named("status")},
	"apps/v1 StatefulSet":          {1: metadata, 2: nested("spec", replicatedSpec), 3: named("status")},
	"coordination.k8s.io/v1 Lease": {1: metadata, 2: nested("spec", leaseSpec)},
}

var (
	metadata   = nested("metadata", objectMeta)
	objectMeta = schema{
		1: named("name"), 2: named("generateName"), 3: named("namespace"), 4: named("selfLink"), 5: named("uid"),
		6: named("resourceVersion"), 7: named("generation"), 8: instant("creationTimestamp"),
		9: instant("deletionTimestamp"), 10: named("deletionGracePeriodSeconds"), 11: mapOf("labels", asText),
		12: mapOf("annotations", asText), 13: nested("ownerReferences", owner), 14: named("finalizers"),
		17: nested("managedFields", managedFields),
	}
	owner = schema{
		1: named("kind"), 3: named("name"), 4: named("uid"), 5: named("apiVersion"), 6: boolean("controller"),
		7: boolean("blockOwnerDeletion"),
	}
	managedFields = schema{
		1: named("manager"), 2: named("operation"), 3: named("apiVersion"), 4: instant("time"),
		6: named("fieldsType"), 7: wrapped("fieldsV1"), 8: named("subresource"),
	}
	reference = schema{
		1: named("kind"), 2: named("namespace"), 3: named("name"), 4: named("uid"), 5: named("apiVersion"),
		6: named("resourceVersion"), 7: named("fieldPath"),
	}
	leaseSpec = schema{
		1: named("holderIdentity"), 2: named("leaseDurationSeconds"), 3: instant("acquireTime"),
		4: instant("renewTime"), 5: named("leaseTransitions"),
	}
	podSpec = schema{
		1: named("volumes"), 2: nested("containers", container), 3: named("restartPolicy"),
		4: named("terminationGracePeriodSeconds"), 6: named("dnsPolicy"), 7: mapOf("nodeSelector", asText),
		8: named("serviceAccountName"), 10: named("nodeName"), 11: boolean("hostNetwork"),
		12: boolean("hostPID"), 13: boolean("hostIPC"), 14: named("securityContext"), 18: named("affinity"),
		19: named("schedulerName"), 20: nested("initContainers", container), 22: named("tolerations"),
		25: named("priority"),
	}
	container = schema{
		1: named("name"), 2: named("image"), 3: named("command"), 4: named("args"),
		6: nested("ports", containerPort), 7: nested("env", variable), 8: nested("resources", resources),
		9: named("volumeMounts"), 10: named("livenessProbe"), 11: named("readinessProbe"),
		13: named("terminationMessagePath"), 14: named("imagePullPolicy"), 15: named("securityContext"),
		16: boolean("stdin"), 17: boolean("stdinOnce"), 18: boolean("tty"),
	}
	containerPort = schema{1: named("name"), 2: named("hostPort"), 3: named("containerPort"), 4: named("protocol")}
	variable      = schema{1: named("name"), 2: named("value"), 3: named("valueFrom")}
	resources     = schema{1: mapOf("limits", asWrapped), 2: mapOf("requests", asWrapped)}
	podStatus     = schema{
		1: named("phase"), 2: nested("conditions", podCondition), 3: named("message"), 4: named("reason"),
		5: named("hostIP"), 6: named("podIP"), 7: instant("startTime"),
		8: nested("containerStatuses", containerStatus), 9: named("qosClass"),
	}
	podCondition = schema{
		1: named("type"), 2: named("status"), 3: instant("lastProbeTime"), 4: instant("lastTransitionTime"),
		5: named("reason"), 6: named("message"),
	}
	containerStatus = schema{
		1: named("name"), 2: named("state"), 3: named("lastState"), 4: boolean("ready"),
		5: named("restartCount"), 6: named("image"), 7: named("imageID"), 8: named("containerID"),
	}
	replicatedSpec   = schema{1: named("replicas"), 2: nested("selector", selector), 3: nested("template", template)}
	selector         = schema{1: mapOf("matchLabels", asText), 2: named("matchExpressions")}
	template         = schema{1: metadata, 2: nested("spec", podSpec)}
	deploymentStatus = schema{
		1: named("observedGeneration"), 2: named("replicas"), 3: named("updatedReplicas"),
		4: named("availableReplicas"), 5: named("unavailableReplicas"), 6: named("conditions"),
		7: named("readyReplicas"),
	}
	serviceSpec = schema{
		1: nested("ports", servicePort), 2: mapOf("selector", asText), 3: named("clusterIP"), 4: named("type"),
	}
	servicePort = schema{
		1: named("name"), 2: named("protocol"), 3: named("port"), 4: named("targetPort"), 5: named("nodePort"),
	}
	nodeSpec = schema{
		1: named("podCIDR"), 3: named("providerID"), 4: boolean("unschedulable"), 5: named("taints"),
	}
	nodeStatus = schema{
		1: mapOf("capacity", asWrapped), 2: mapOf("allocatable", asWrapped),
		4: nested("conditions", nodeCondition), 5: named("addresses"), 7: named("nodeInfo"), 8: named("images"),
	}
	nodeCondition = schema{
		1: named("type"), 2: named("status"), 3: instant("lastHeartbeatTime"), 4: instant("lastTransitionTime"),
		5: named("reason"), 6: named("message"),
	}
)
