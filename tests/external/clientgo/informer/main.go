// Command informer runs one client-go informer for tests/external/kubernetes, whose module cannot import
// client-go. It answers every HTTP GET with a report of what the informer has seen.
package main

import (
	"context"
	"flag"
	"log"
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

func main() {
	config := &rest.Config{ContentType: runtime.ContentTypeProtobuf}
	flag.StringVar(&config.Host, "server", "", "URL of the API server")
	flag.StringVar(&config.CAFile, "cacert", "", "file with the CA of the API server's certificate")
	flag.StringVar(&config.CertFile, "cert", "", "file with the client certificate")
	flag.StringVar(&config.KeyFile, "key", "", "file with the client key")
	namespace := flag.String("namespace", "", "namespace to watch")
	resource := flag.String("resource", "", "resource to watch: configmaps or events")
	listen := flag.String("listen", "", "host:port at which to serve the report")
	flag.Parse()

	example, ok := map[string]runtime.Object{"configmaps": &corev1.ConfigMap{}, "events": &corev1.Event{}}[*resource]
	if !ok {
		log.Fatalf("--resource is %q: use configmaps or events", *resource)
	}
	client, err := corev1client.NewForConfig(config)
	if err != nil {
		log.Fatal(err)
	}
	r := &recorder{}
	source := cache.NewFilteredListWatchFromClient(client.RESTClient(), *resource, *namespace, r.countList)
	r.informer = cache.NewSharedInformer(source, example, 0)
	if _, err := r.informer.AddEventHandler(r); err != nil {
		log.Fatal(err)
	}
	go r.informer.RunWithContext(context.Background())
	server := &http.Server{Addr: *listen, Handler: r, ReadHeaderTimeout: time.Minute}
	log.Fatal(server.ListenAndServe())
}
