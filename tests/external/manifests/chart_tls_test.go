package manifests

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	certmanagerv1 "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// mounted is the content of a workload's /tls by file name. Files without a certificate are nil.
type mounted map[string]*x509.Certificate

// served has the certificate of each port that uses TLS.
var served = map[string]string{
	"2379": "server.crt", "2381": "server.crt", "2400": "server.crt", "2380": "peer.crt", "4222": "nats.crt", "6222": "nats.crt",
}

// hostNames returns the names under which Kubernetes's DNS publishes a Service that selects w.
func hostNames(service *corev1.Service, w workload) (names []string) {
	for _, domain := range []string{"", ".prod", ".prod.svc", ".prod.svc.cluster.local"} {
		names = append(names, service.Name+domain)
		if service.Spec.ClusterIP == corev1.ClusterIPNone {
			names = append(names, w.name+"-0."+service.Name+domain)
		}
	}
	return names
}

// checkServiceNames checks that each port of each Service, apart from the metrics, has a certificate for
// all names of the Service.
func checkServiceNames(t *testing.T, list []runtime.Object, files func(workload) mounted) {
	t.Helper()
	for name, service := range byName[*corev1.Service](list) {
		for _, port := range service.Spec.Ports {
			if port.Name == "metrics" {
				continue
			}
			e := endpoint{name, fmt.Sprint(port.Port)}
			target, found := resolve(list, e)
			if !found || served[e.port] == "" {
				t.Fatalf("%v has no known workload or certificate", e)
			}
			certificate := files(target)[served[e.port]]
			for _, host := range hostNames(service, target) {
				if certificate.VerifyHostname(host) != nil {
					t.Errorf("%s of %s lacks the name %s", served[e.port], target.name, host)
				}
			}
		}
	}
}

// checkCertificates checks that each workload has the files that it names, and that each host in the
// configuration is in the certificate of the port behind it.
func checkCertificates(t *testing.T, list []runtime.Object, files func(workload) mounted) {
	t.Helper()
	checkServiceNames(t, list, files)
	for name, w := range workloads(list) {
		own := files(w)
		checkTLS(t, name, environment(w), func(file string) bool { _, ok := own[file]; return ok })
		for _, arg := range w.template.Spec.Containers[0].Args {
			if _, file, named := strings.Cut(arg, "=/tls/"); named && !slices.Contains(slices.Collect(maps.Keys(own)), file) {
				t.Errorf("%s: %s is not mounted", name, arg)
			}
		}
		for _, e := range endpoints(w) {
			target, _ := resolve(list, e)
			if err := files(target)[served[e.port]].VerifyHostname(e.host); err != nil {
				t.Errorf("%s uses %v: %v", name, e, err)
			}
		}
		if peer := own["peer.crt"]; peer != nil && peer.VerifyHostname("peer.holdfast.internal") != nil {
			t.Errorf("the peer certificate of %s lacks the shared name", name)
		}
		program := w.template.Spec.Containers[0].Name // a standalone member does not use NATS
		if user := own["nats.crt"]; user != nil && program != "holdfast" && user.Subject.String() != "CN="+program+",O=Holdfast" {
			t.Errorf("%s logs in to NATS as %s", name, user.Subject)
		}
	}
}

const allServices = "readReplicas: {replicas: 1}\nconsole: {enabled: true}\nserviceMonitor: {enabled: true}\n"

// TestChartWithSecrets follows the steps in the chart's notes.
func TestChartWithSecrets(t *testing.T) {
	prefixed := secrets(t, makeCerts(t, "--namespace", "prod", "--release", "db"), "prod", "db")
	plain := secrets(t, makeCerts(t, "--namespace", "prod"), "prod")
	for values, created := range map[string]map[string]*corev1.Secret{
		"shape: split": prefixed, "shape: split\nprefixNames: false": plain,
		"shape: standalone": prefixed, "shape: standalone\nprefixNames: false": plain,
	} {
		checkCertificates(t, install(t, allServices+values), func(w workload) mounted {
			volumes := w.template.Spec.Volumes
			secret := created[volumes[len(volumes)-1].Secret.SecretName]
			if secret == nil || secret.Namespace != "prod" {
				t.Fatalf("secrets.sh does not create the Secret of %s", w.name)
			}
			files := mounted{}
			for name, content := range secret.Data {
				block, _ := pem.Decode(content)
				files[name], _ = x509.ParseCertificate(block.Bytes) // nil for a key
			}
			return files
		})
	}
}

func TestChartWithCertManager(t *testing.T) {
	for _, values := range []string{
		"shape: split", "shape: standalone", "nats: {enabled: false}", "backup: {enabled: true}", "standby: {from: [a]}",
		allServices + "shape: split", allServices + "shape: standalone",
	} {
		list := install(t, values+"\ntls: {mode: cert-manager}")
		certificates, issuers := byName[*certmanagerv1.Certificate](list), byName[*certmanagerv1.Issuer](list)
		for name, c := range certificates {
			if c.Spec.SecretName != name || issuers[c.Spec.IssuerRef.Name] == nil {
				t.Errorf("%s: the certificate %s has the Secret %s and the issuer %s", values, name, c.Spec.SecretName, c.Spec.IssuerRef.Name)
			}
		}
		checkCertificates(t, list, func(w workload) mounted { return projected(t, w, certificates) })
	}
}

// projected returns the files that cert-manager would provide to a workload.
func projected(t *testing.T, w workload, certificates map[string]*certmanagerv1.Certificate) mounted {
	t.Helper()
	files, volumes := mounted{}, w.template.Spec.Volumes
	for _, source := range volumes[len(volumes)-1].Projected.Sources {
		c := certificates[source.Secret.Name]
		if c == nil {
			t.Fatalf("no Certificate creates the Secret %s of %s", source.Secret.Name, w.name)
		}
		for _, item := range source.Secret.Items {
			files[item.Path] = nil
			switch item.Key {
			case "tls.crt":
				issued := &x509.Certificate{DNSNames: c.Spec.DNSNames}
				issued.Subject.CommonName, issued.Subject.Organization = c.Spec.CommonName, c.Spec.Subject.Organizations
				files[item.Path] = issued
				if item.Path == "server.crt" && slices.Contains(c.Spec.Usages, certmanagerv1.UsageClientAuth) {
					t.Errorf("the server certificate of %s can log in as a user", w.name)
				}
			case "ca.crt":
				if want := "db-" + strings.TrimSuffix(item.Path, ".crt"); c.Spec.IssuerRef.Name != want {
					t.Errorf("%s trusts %s as %s", w.name, c.Spec.IssuerRef.Name, item.Path)
				}
			}
		}
	}
	return files
}

func TestChartWithOwnIssuer(t *testing.T) {
	list := install(t, "tls: {mode: cert-manager, certManager: {issuers: {client: {name: company, kind: ClusterIssuer}}, dnsNames: [db.example]}}")
	certificates := byName[*certmanagerv1.Certificate](list)
	for _, name := range []string{"db-proxy-server", "db-user-root"} {
		if issuer := certificates[name].Spec.IssuerRef; issuer.Name != "company" || issuer.Kind != "ClusterIssuer" {
			t.Errorf("%s has the issuer %v", name, issuer)
		}
	}
	if names := certificates["db-proxy-server"].Spec.DNSNames; !slices.Contains(names, "db.example") {
		t.Errorf("the client port's certificate has the names %v", names)
	}
	got := slices.Sorted(maps.Keys(byName[*certmanagerv1.Issuer](list)))
	if want := []string{"db-nats-ca", "db-peer-ca", "db-self-signed"}; !slices.Equal(got, want) {
		t.Errorf("the chart creates the issuers %v, want %v", got, want)
	}
}

func TestConsoleAcceptsTheNamesOfItsService(t *testing.T) {
	for _, values := range []string{"shape: split", "shape: standalone", "tls: {mode: none}", "env: {HOLDFAST_CONSOLE_HOSTS: 'a.example, b.example'}"} {
		list := install(t, allServices+values)
		target, _ := resolve(list, endpoint{"db-console", "2400"})
		want := hostNames(byName[*corev1.Service](list)["db-console"], target)
		if strings.HasPrefix(values, "env") {
			want = append(want, "a.example", "b.example")
		}
		if got := strings.Fields(strings.ReplaceAll(environment(target)["HOLDFAST_CONSOLE_HOSTS"], ",", " ")); !slices.Equal(got, want) {
			t.Errorf("%s: the console accepts %v, want %v", values, got, want)
		}
	}
}

func TestChartWithoutTLS(t *testing.T) {
	for _, shape := range []string{"split", "standalone"} {
		files, err := render(t, "db", "prod", "{tls: {mode: none}, shape: "+shape+"}")
		if err != nil {
			t.Fatal(err)
		}
		for name, text := range files {
			for _, word := range []string{"https://", "tls://", "/tls", "_FILE"} {
				if strings.Contains(text, word) {
					t.Errorf("%s: %s contains %s", shape, name, word)
				}
			}
		}
	}
}

func TestAConsoleThatWritesHasATemporaryDirectory(t *testing.T) {
	for _, shape := range []string{"split", "standalone"} {
		files, err := render(t, "db", "prod", "{console: {enabled: true}, env: {HOLDFAST_CONSOLE_WRITES: 'true'}, shape: "+shape+"}")
		if err != nil {
			t.Fatal(err)
		}
		variables, mounts := 0, 0
		for _, text := range files {
			variables += strings.Count(text, `{name: TMPDIR, value: "/console-scratch"}`)
			mounts += strings.Count(text, "mountPath: /console-scratch")
		}
		if variables != 1 || mounts != 1 {
			t.Errorf("%s: %d workloads name the directory and %d mount it, want 1 of each", shape, variables, mounts)
		}
	}
}
