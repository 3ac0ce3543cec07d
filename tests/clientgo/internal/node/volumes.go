package node

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
)

// prepareVolumes fills w.volumes and writes the pod's resolv.conf.
func (w *worker) prepareVolumes() error {
	for _, v := range w.pod.Spec.Volumes {
		dir := filepath.Join(w.dir, v.Name)
		if claim := v.PersistentVolumeClaim; claim != nil {
			var err error
			if dir, err = w.node.ClaimDir(w.pod.Namespace, claim.ClaimName); err != nil {
				return err
			}
		} else if v.EmptyDir == nil && v.Secret == nil && v.ConfigMap == nil {
			return fmt.Errorf("the kind of the volume %s: %w", v.Name, errors.ErrUnsupported)
		}
		if err := w.makeDir(dir); err != nil {
			return err
		}
		w.volumes[v.Name] = dir
	}
	if err := w.makeDir(w.dir); err != nil {
		return err
	}
	if err := w.writeFile(filepath.Join(w.dir, "resolv.conf"), []byte(w.node.resolvConf(w.pod.Namespace)), 0o644); err != nil {
		return err
	}
	return w.projectVolumes()
}

// projectVolumes brings the Secret and ConfigMap volumes up to date.
func (w *worker) projectVolumes() error {
	for _, v := range w.pod.Spec.Volumes {
		files, mode, err := w.content(v)
		if err == nil && files != nil {
			err = w.project(w.volumes[v.Name], files, os.FileMode(mode))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// content returns the files of a Secret or ConfigMap volume and their mode, and no files for other volumes.
func (w *worker) content(v corev1.Volume) (map[string][]byte, int32, error) {
	switch {
	case v.Secret != nil:
		secret, err := w.node.secrets.Secrets(w.pod.Namespace).Get(v.Secret.SecretName)
		if err != nil {
			return nil, 0, err
		}
		return secret.Data, *v.Secret.DefaultMode, nil
	case v.ConfigMap != nil:
		configMap, err := w.node.configMaps.ConfigMaps(w.pod.Namespace).Get(v.ConfigMap.Name)
		if err != nil {
			return nil, 0, err
		}
		files := map[string][]byte{}
		for name, text := range configMap.Data {
			files[name] = []byte(text)
		}
		return files, *v.ConfigMap.DefaultMode, nil
	}
	return nil, 0, nil
}

// project replaces all files of a volume at once. As with a kubelet, each is a link through the link ..data.
func (w *worker) project(dir string, files map[string][]byte, mode os.FileMode) error {
	version, current := fmt.Sprintf("..%x", sha256.Sum256(fmt.Appendf(nil, "%q", files))), filepath.Join(dir, "..data")
	if target, _ := os.Readlink(current); target == version {
		return nil
	}
	if err := w.makeDir(filepath.Join(dir, version)); err != nil {
		return err
	}
	for name, content := range files {
		if err := w.writeFile(filepath.Join(dir, version, name), content, mode); err != nil {
			return err
		}
		if err := os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name)); err != nil && !os.IsExist(err) {
			return err
		}
	}
	if err := os.Symlink(version, current+".new"); err != nil {
		return err
	}
	return os.Rename(current+".new", current)
}

// makeDir creates a directory that only root and the pod's fsGroup can write to.
func (w *worker) makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return w.share(dir, 0o775|os.ModeSetgid)
}

func (w *worker) writeFile(path string, content []byte, mode os.FileMode) error {
	if err := os.WriteFile(path, content, 0o600); err != nil {
		return err
	}
	return w.share(path, mode)
}

// share gives a file a mode and the pod's fsGroup.
func (w *worker) share(path string, mode os.FileMode) error {
	if group := w.pod.Spec.SecurityContext.FSGroup; group != nil {
		if err := os.Chown(path, -1, int(*group)); err != nil {
			return err
		}
	}
	return os.Chmod(path, mode)
}
