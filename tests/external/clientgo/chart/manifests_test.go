package chart

import "testing"

// applyManifests follows deploy/kubernetes/README.md, with an overlay for one small node.
func (r *release) applyManifests(t *testing.T) {
	t.Helper()
	r.run(t, "certs", "--dir", r.certsDir())
	r.run(t, "bash", "-o", "pipefail", "-c",
		repository+"/deploy/kubernetes/secrets.sh "+r.certsDir()+" | kubectl apply --server-side -f -")
	r.run(t, "kubectl", "apply", "-k", "testdata/manifests")
}

// restartMembers deletes the members' pods one at a time, as that page says.
func restartMembers(t *testing.T, r *release) {
	for ordinal := range r.voters {
		r.run(t, "kubectl", "--namespace", r.name, "delete", "pod", r.memberPod(ordinal))
		r.awaitRollout(t)
	}
	r.checkRemountedVolume(t)
}
