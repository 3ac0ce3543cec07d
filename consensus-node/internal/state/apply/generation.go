package apply

import (
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// Generation returns the number that distinguishes this generation from others with the same cluster ID; see
// package generation. It is 0 while GenerationPending, and in a generation that an earlier release started.
func (v *View) Generation() uint64 { return v.Leases.Cluster().GetLineage() }

// GenerationPending reports whether the state is that of a bootstrap or restore whose generation has not
// begun. A leader sets the generation before it records the first member's client URLs, so URLs without
// a generation were recorded by an earlier release. Such a cluster keeps generation 0: a new one would
// make every service exit in the middle of an upgrade.
func (v *View) GenerationPending() bool {
	return v.Generation() == 0 && !slices.ContainsFunc(v.Members.Members(), member.Member.HasRun)
}

// BeginGeneration returns the command that sets the generation and keeps the lease-service instances. All
// releases apply it alike. Apply refuses it if the lease-service membership has changed since v.
func (v *View) BeginGeneration(generation uint64) *journalv1.Command {
	leases := v.Leases.Cluster()
	return &journalv1.Command{Command: &journalv1.Command_ViewChange{ViewChange: &journalv1.ViewChange{
		FromEpoch: leases.GetEpoch(), Instances: leases.GetInstances(), Lineage: generation,
	}}}
}
