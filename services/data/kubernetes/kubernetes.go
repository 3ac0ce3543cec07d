// Package kubernetes describes the values that kube-apiserver stores, without linking Kubernetes' types.
//
// Values are untrusted. Work is linear in their size, nesting is limited, and all returned text is printable.
package kubernetes

import (
	"bytes"
	"encoding/json"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

const (
	protobufMagic  = "k8s\x00"
	encryptedMagic = "k8s:enc:"
	// labelBytesMax limits each part of an object's identity. Kubernetes allows names of 253 bytes.
	labelBytesMax = 256
)

// Object is a value of Kubernetes. An encrypted one has only Encryption.
type Object struct {
	APIVersion string `json:"apiVersion,omitempty"`
	Kind       string `json:"kind,omitempty"`
	Namespace  string `json:"namespace,omitempty"`
	Name       string `json:"name,omitempty"`
	// Encryption is set if the API server encrypted the value.
	Encryption *Encryption `json:"encryption,omitempty"`

	// message is the object as a protobuf message, or nil if it is encoded otherwise.
	message []byte
}

// Encryption identifies an entry of the API server's EncryptionConfiguration.
type Encryption struct {
	// Provider includes its version, as in "aescbc v1".
	Provider string `json:"provider"`
	// Name is that of the key, or of the KMS plugin.
	Name string `json:"name"`
}

// Parse returns the object in a value, or nil if there is none. The result aliases value.
func Parse(value []byte) *Object {
	if rest, ok := bytes.CutPrefix(value, []byte(encryptedMagic)); ok {
		return parseEncrypted(rest)
	}
	if rest, ok := bytes.CutPrefix(value, []byte(protobufMagic)); ok {
		return parseEnvelope(rest)
	}
	return parseJSON(value)
}

// parseEncrypted parses PROVIDER:VERSION:NAME:CIPHERTEXT.
func parseEncrypted(value []byte) *Object {
	parts := bytes.SplitN(value, []byte(":"), 4)
	if len(parts) < 4 {
		return nil
	}
	return &Object{Encryption: &Encryption{Provider: label(parts[0]) + " " + label(parts[1]), Name: label(parts[2])}}
}

// parseEnvelope parses a runtime.Unknown. The literals are its field numbers, and those of TypeMeta and ObjectMeta.
func parseEnvelope(envelope []byte) *Object {
	typeMeta, message := protofield.FindBytes(envelope, 1), protofield.FindBytes(envelope, 2)
	metadata := protofield.FindBytes(message, 1)
	o := &Object{
		APIVersion: label(protofield.FindBytes(typeMeta, 1)), Kind: label(protofield.FindBytes(typeMeta, 2)),
		Name: label(protofield.FindBytes(metadata, 1)), Namespace: label(protofield.FindBytes(metadata, 3)),
	}
	if o.Kind == "" {
		return nil
	}
	if isMessage(envelope) && isMessage(message) { // a damaged Secret must still be recognized
		o.message = message
	}
	return o
}

// isMessage reports whether data consists of well-formed fields. It does not look into them. Kubernetes uses
// neither groups nor 32-bit fields, so those count as malformed.
func isMessage(data []byte) bool {
	for f, err := range protofield.All(data) {
		if err != nil || f.Type == protowire.StartGroupType || f.Type == protowire.Fixed32Type {
			return false
		}
	}
	return true
}

// parseJSON parses the encoding of custom resources, and of all objects with --storage-media-type=application/json.
func parseJSON(value []byte) *Object {
	var o struct {
		APIVersion, Kind string
		Metadata         struct{ Name, Namespace string }
	}
	if !bytes.Contains(value, []byte(`"apiVersion"`)) || json.Unmarshal(value, &o) != nil || o.APIVersion == "" || o.Kind == "" {
		return nil
	}
	return &Object{APIVersion: label(o.APIVersion), Kind: label(o.Kind), Namespace: label(o.Metadata.Namespace), Name: label(o.Metadata.Name)}
}

func label[T string | []byte](text T) string {
	return printable(string(text[:min(len(text), labelBytesMax)]))
}

// Secret reports whether the object is a Secret in clear. Its annotations may repeat its data.
func (o *Object) Secret() bool { return o.Kind == "Secret" }
