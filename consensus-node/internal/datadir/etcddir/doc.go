// Package etcddir converts etcd's data directories: [Migrate] copies that of a stopped member, [Replace]
// converts it where it is, and [InPlace] converts one that etcdutl restored and etcd never ran in.
//
// # Log positions
//
// The converted member continues etcd's Raft log. Entry i keeps its term and becomes entry i+1, so a
// directory that etcdutl restored gets the same index as one from package restore. The current term and the
// vote are kept. Raft therefore reconciles members that stopped at different points as it would have in etcd:
// only a member with every committed entry is elected, and one that lags gets a database snapshot.
//
// # Entries that the database lacks
//
// Entries known to be committed are translated into commands and applied during the conversion. So
// are all entries of a sole voter, which etcd would commit at its next start.
//
// Any later entry may or may not be committed, and one directory cannot show which. These entries go
// into the new log uncommitted, for the next leader to commit or overwrite. One member may thus apply
// an entry from its log that another has in its converted database, and both must reach the same
// state. That does not hold for changes of leases, users and roles, whose apply advances counters
// that a conversion resets. Such an entry, or a membership change, makes the conversion fail.
//
// # The v2 store
//
// etcd before 3.6 keeps its membership and the keys of its v2 API in a store that it rebuilds from a
// snapshot file and the WAL. A conversion does the same, takes the members from it, and refuses to
// drop its keys unless the caller accepts that.
//
// Errors are one line each, of kind failure.Config, or failure.Storage if a write failed.
package etcddir
