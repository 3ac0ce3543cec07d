package controlplane

import (
	"crypto/rand"
	"os"
	"path/filepath"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/client-go/util/cert"
)

// The API server's files, in the control plane's directory.
const (
	certFile  = "apiserver.crt"
	keyFile   = "apiserver.key" // also signs the tokens of service accounts
	tokenFile = "tokens.csv"
)

// writeCredentials writes new credentials for the API server at a URL, and a kubeconfig that uses them.
func (c *ControlPlane) writeCredentials(server string) error {
	certificate, key, err := cert.GenerateSelfSignedCertKey("127.0.0.1", nil, nil)
	if err != nil {
		return err
	}
	token := rand.Text()
	files := map[string][]byte{certFile: certificate, keyFile: key, tokenFile: []byte(token + ",admin,admin,system:masters\n")}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(c.dir, name), content, 0o600); err != nil {
			return err
		}
	}
	return clientcmd.WriteToFile(api.Config{
		Clusters:       map[string]*api.Cluster{"test": {Server: server, CertificateAuthorityData: certificate}},
		AuthInfos:      map[string]*api.AuthInfo{"admin": {Token: token}},
		Contexts:       map[string]*api.Context{"test": {Cluster: "test", AuthInfo: "admin"}},
		CurrentContext: "test",
	}, c.Kubeconfig)
}
