package manifests

import (
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
)

// compose loads docker-compose.yml and the given overrides, with all profiles.
func compose(t *testing.T, overrides ...string) *types.Project {
	t.Helper()
	files := []types.ConfigFile{{Filename: "../../../docker-compose.yml"}}
	for _, name := range overrides {
		files = append(files, types.ConfigFile{Filename: "../../../" + name})
	}
	project, err := loader.LoadWithContext(t.Context(), types.ConfigDetails{
		WorkingDir: "../../..", ConfigFiles: files,
	}, func(o *loader.Options) {
		o.SetProjectName("holdfast", true)
		o.Profiles = []string{"*"}
	})
	if err != nil {
		t.Fatal(err)
	}
	return project
}

// TestComposeFile: current Compose takes the file, by its own loader and schema (make compose-check asks Compose 1.29), and each service of it
// runs without root, with a root file system that is read only, bounded, probed, and published on the loopback alone.
func TestComposeFile(t *testing.T) {
	project := compose(t)
	names := project.ServiceNames()
	slices.Sort(names)
	want := []string{
		"backup", "consensus-1", "consensus-2", "consensus-3", "grafana", "haproxy", "jaeger", "lease-service", "nats", "nats-2", "nats-3",
		"prometheus", "proxy", "replica-1", "watch-hub",
	}
	if !slices.Equal(names, want) {
		t.Errorf("services are %v", names)
	}
	for name, s := range project.Services {
		if uid, _, _ := strings.Cut(s.User, ":"); uid == "" || uid == "0" {
			t.Errorf("%s runs as root", name)
		}
		if !s.ReadOnly || !slices.Contains(s.CapDrop, "ALL") || len(s.SecurityOpt) == 0 {
			t.Errorf("%s may do more than it needs", name)
		}
		if s.MemLimit == 0 || s.PidsLimit == 0 || s.Restart == "" || s.HealthCheck == nil {
			t.Errorf("%s is not bounded, restarted or probed", name)
		}
		for _, p := range s.Ports {
			if p.HostIP != "127.0.0.1" {
				t.Errorf("%s is published on %q", name, p.HostIP)
			}
		}
	}
}

// TestImagesAreBuilt checks that a fresh clone needs nothing from bin/ and never pulls a holdfast/*
// image, whichever service is started.
func TestImagesAreBuilt(t *testing.T) {
	services := compose(t, "docker-compose.secure.yml").Services
	builders := map[string]string{} // by image
	for name, s := range services {
		if s.Build == nil {
			continue
		}
		if other, ok := builders[s.Image]; ok {
			t.Errorf("%s and %s both build %s", name, other, s.Image)
		}
		builders[s.Image] = name
		for arg, image := range s.Build.Args {
			if _, tag, _ := strings.Cut(*image, ":"); strings.HasSuffix(arg, "_IMAGE") && (tag == "" || tag == "latest") {
				t.Errorf("%s is built from %s, which has no version", name, *image)
			}
		}
	}
	for name, s := range services {
		if !strings.HasPrefix(s.Image, "holdfast/") || !strings.HasSuffix(s.Image, ":dev") || s.PullPolicy != types.PullPolicyNever {
			t.Errorf("%s has the image %s with the pull policy %q", name, s.Image, s.PullPolicy)
		}
		if _, ok := s.DependsOn[builders[s.Image]]; !ok && s.Build == nil {
			t.Errorf("%s neither builds its image nor depends on the service that does", name)
		}
	}
}

// everyService returns the services of docker-compose.yml, alone and with each override.
func everyService(t *testing.T) (all []types.ServiceConfig) {
	t.Helper()
	all = slices.Collect(maps.Values(compose(t).Services))
	for _, file := range []string{"docker-compose.secure.yml", "deploy/haproxy/compose.yml", "deploy/nginx/compose.yml"} {
		all = slices.AppendSeq(all, maps.Values(compose(t, file).Services))
	}
	return all
}

// TestMountsWorkOnAnyHost checks that only the certificates are mounted, whose modes `make certs` sets, and that
// SELinux relabels them. The modes of a clone's files depend on the umask.
func TestMountsWorkOnAnyHost(t *testing.T) {
	for _, s := range everyService(t) {
		for _, volume := range s.Volumes {
			switch {
			case volume.Type != types.VolumeTypeBind:
			case !strings.HasPrefix(volume.Source, "../../../certs/"):
				t.Errorf("%s mounts %s, which its user may be unable to read", s.Name, volume.Source)
			case volume.Bind == nil || volume.Bind.SELinux != types.SELinuxShared:
				t.Errorf("%s mounts %s without the option z", s.Name, volume.Source)
			}
		}
	}
}

// TestImagesHaveTheirConfiguration checks that each third-party image is built from the stage of its own name, in which
// deploy/compose/update.sh looks, and that the service's user owns the files.
func TestImagesHaveTheirConfiguration(t *testing.T) {
	dockerfile, err := os.ReadFile("../../../deploy/images/Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range everyService(t) {
		if s.Build == nil || s.Build.Target == "service" {
			continue
		}
		_, stage, _ := strings.Cut(string(dockerfile), " AS "+s.Build.Target+"\n")
		stage, _, _ = strings.Cut(stage, "\n\n")
		if s.Image != "holdfast/"+s.Build.Target+":dev" || !strings.Contains(stage, "COPY --chown="+s.User+" deploy/") {
			t.Errorf("%s runs as %s, and is built from the stage %s:\n%s", s.Image, s.User, s.Build.Target, stage)
		}
	}
}

// TestBaseImagesNameTheirRegistry checks the names for Podman, which has no default registry.
func TestBaseImagesNameTheirRegistry(t *testing.T) {
	for _, s := range everyService(t) {
		if s.Build == nil {
			continue
		}
		for arg, image := range s.Build.Args {
			if strings.HasSuffix(arg, "_IMAGE") && !strings.HasPrefix(*image, "docker.io/") {
				t.Errorf("%s is built from %s", s.Name, *image)
			}
		}
	}
}

// TestBrokenPartsHoldUpNobody: what clients need starts also while a member is broken, or an alarm waits for somebody to disarm it.
func TestBrokenPartsHoldUpNobody(t *testing.T) {
	services := compose(t).Services
	for _, name := range []string{"watch-hub", "lease-service", "proxy", "haproxy"} {
		if len(services[name].DependsOn) == 0 {
			t.Errorf("%s brings nothing with it", name)
		}
		for other, how := range services[name].DependsOn {
			if how.Condition != types.ServiceConditionStarted {
				t.Errorf("%s waits for %s: %s", name, other, how.Condition)
			}
		}
	}
	if check := strings.Join(services["proxy"].HealthCheck.Test, " "); !strings.HasSuffix(check, "/health?exclude=NOSPACE&exclude=CORRUPT") {
		t.Errorf("alarms count in the proxy's health: %s", check)
	}
}

// TestPrometheusMissesMembers: it knows each by name, so that one whose container is gone counts as down. DNS would forget it.
func TestPrometheusMissesMembers(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/prometheus/prometheus.yml")
	if err != nil {
		t.Fatal(err)
	}
	var members []string
	for _, name := range compose(t).ServiceNames() {
		if strings.HasPrefix(name, "consensus-") {
			members = append(members, name+":9100")
		}
	}
	slices.Sort(members)
	if want := "static_configs: [{targets: [" + strings.Join(members, ", ") + "]}]"; !strings.Contains(string(text), want) {
		t.Errorf("prometheus.yml has no %s", want)
	}
}

// TestNATSIsTheTestedVersion checks that Compose and the chart name the version that the other suites run.
func TestNATSIsTheTestedVersion(t *testing.T) {
	module, err := os.ReadFile("../../../tools/peers/nats-server/go.mod")
	if err != nil {
		t.Fatal(err)
	}
	for _, image := range []string{
		*compose(t).Services["nats"].Build.Args["BASE_IMAGE"],
		workloads(install(t, ""))["db-nats"].template.Spec.Containers[0].Image,
	} {
		if !strings.Contains(string(module), "nats-server/v2 v"+strings.TrimPrefix(path.Base(image), "nats:")+" ") {
			t.Errorf("tools/peers/nats-server does not build %s", image)
		}
	}
}
