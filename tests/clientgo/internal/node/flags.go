package node

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
)

// createFlags returns the arguments of `docker create` for one of the pod's containers.
func (w *worker) createFlags(c corev1.Container) ([]string, error) {
	if len(c.EnvFrom) > 0 || c.Lifecycle != nil && (c.Lifecycle.PostStart != nil || preStopSleep(c) == 0) {
		return nil, fmt.Errorf("envFrom, or a hook other than a preStop sleep: %w", errors.ErrUnsupported)
	}
	env, err := w.environment(c)
	if err != nil {
		return nil, err
	}
	flags := slices.Concat([]string{
		"--pull=never", "--network=" + w.node.network.name, "--ip=" + w.address.String(), "--hostname=" + w.pod.Name,
		"--label=namespace=" + w.pod.Namespace, "--label=pod=" + w.pod.Name,
		fmt.Sprint("--memory=", c.Resources.Limits.Memory().Value()),
	}, w.securityFlags(c), w.mountFlags(c))
	for name, value := range env {
		flags = append(flags, "--env="+name+"="+value)
	}
	words := slices.Concat(c.Command, c.Args)
	for i, word := range words {
		words[i] = expand(word, env)
	}
	if len(c.Command) > 0 {
		flags, words = append(flags, "--entrypoint="+words[0]), words[1:]
	}
	return slices.Concat(flags, []string{c.Image}, words), nil
}

func (w *worker) securityFlags(c corev1.Container) []string {
	var flags []string
	pod, own := w.pod.Spec.SecurityContext, ptr.Deref(c.SecurityContext, corev1.SecurityContext{})
	if user := cmp.Or(own.RunAsUser, pod.RunAsUser); user != nil {
		flags = append(flags, fmt.Sprintf("--user=%d:%d", *user, ptr.Deref(cmp.Or(own.RunAsGroup, pod.RunAsGroup), 0)))
	}
	if pod.FSGroup != nil {
		flags = append(flags, fmt.Sprint("--group-add=", *pod.FSGroup))
	}
	if ptr.Deref(own.ReadOnlyRootFilesystem, false) {
		flags = append(flags, "--read-only")
	}
	if !ptr.Deref(own.AllowPrivilegeEscalation, true) {
		flags = append(flags, "--security-opt=no-new-privileges")
	}
	for _, capability := range ptr.Deref(own.Capabilities, corev1.Capabilities{}).Drop {
		flags = append(flags, "--cap-drop="+string(capability))
	}
	return flags
}

func (w *worker) mountFlags(c corev1.Container) []string {
	bind := func(source, target string, readOnly bool) string {
		return fmt.Sprintf("--mount=type=bind,source=%s,target=%s,readonly=%t", source, target, readOnly)
	}
	flags := []string{bind(filepath.Join(w.dir, "resolv.conf"), "/etc/resolv.conf", true)}
	for _, m := range c.VolumeMounts {
		v := w.pod.Spec.Volumes[slices.IndexFunc(w.pod.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })]
		writable := v.EmptyDir != nil || v.PersistentVolumeClaim != nil && !v.PersistentVolumeClaim.ReadOnly
		flags = append(flags, bind(filepath.Join(w.volumes[m.Name], m.SubPath), m.MountPath, m.ReadOnly || !writable))
	}
	return flags
}

func (w *worker) environment(c corev1.Container) (map[string]string, error) {
	env := map[string]string{}
	for _, e := range c.Env {
		value := expand(e.Value, env)
		if e.ValueFrom != nil {
			var err error
			if value, err = w.valueFrom(e.ValueFrom); err != nil {
				return nil, fmt.Errorf("the variable %s: %w", e.Name, err)
			}
		}
		env[e.Name] = value
	}
	return env, nil
}

func (w *worker) valueFrom(source *corev1.EnvVarSource) (string, error) {
	switch {
	case source.FieldRef != nil && source.FieldRef.FieldPath == "metadata.name":
		return w.pod.Name, nil
	case source.FieldRef != nil && source.FieldRef.FieldPath == "status.podIP":
		return w.address.String(), nil
	case source.SecretKeyRef != nil:
		secret, err := w.node.secrets.Secrets(w.pod.Namespace).Get(source.SecretKeyRef.Name)
		if err != nil {
			return "", err
		}
		if value, ok := secret.Data[source.SecretKeyRef.Key]; ok {
			return string(value), nil
		}
		return "", fmt.Errorf("the Secret %s has no entry %s", secret.Name, source.SecretKeyRef.Key)
	}
	return "", errors.ErrUnsupported
}

var reference = regexp.MustCompile(`\$\(\w+\)`)

// expand replaces each $(NAME) that env defines.
func expand(text string, env map[string]string) string {
	return reference.ReplaceAllStringFunc(text, func(match string) string {
		if value, ok := env[match[2:len(match)-1]]; ok {
			return value
		}
		return match
	})
}
