package balancer

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"go.yaml.in/yaml/v4"
)

// withDefault matches a variable in a Compose file. Its group is the default value.
var withDefault = regexp.MustCompile(`\$\{\w+:?-([^}]*)\}`)

// readSettings returns the default environment of the Compose services proxy and haproxy, which is the
// balancer of any kind. It adapts the variables that refer to containers.
func readSettings(root, kind string) (map[string]map[string]string, error) {
	files := []string{"docker-compose.yml"}
	if kind == Nginx {
		files = append(files, "deploy/nginx/compose.yml")
	}
	settings := map[string]map[string]string{"proxy": {}, "haproxy": {}}
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return nil, err
		}
		var project struct {
			Services map[string]struct{ Environment map[string]string }
		}
		if err := yaml.Unmarshal(text, &project); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for service, variables := range settings {
			for name, value := range project.Services[service].Environment {
				variables[name] = withDefault.ReplaceAllString(value, "$1")
			}
		}
	}
	proxy := settings["proxy"]
	delete(proxy, "TMPDIR")
	delete(proxy, "HOLDFAST_OTLP_ENDPOINT")
	proxy["HOLDFAST_PROXY_PROTOCOL_FROM"] = host
	if proxy["HOLDFAST_TRUSTED_FORWARDERS"] != "" {
		proxy["HOLDFAST_TRUSTED_FORWARDERS"] = host
	}
	return settings, nil
}
