// Package fanout serves etcd's Watch streams from watch-hubs. It connects one watch.Core per client
// stream to the hubs.
//
// Hubs keeps one stream to each watch-hub in use and distributes registrations over the hubs by
// key. When a hub leaves, fails or skips revisions, Hubs registers its watches again from the revision that
// they have reached. A delivery is encoded once and shared by all of its streams. Server is the client-facing
// gRPC side. Barriers lets watch creations on many streams share one barrier.
//
// Package freshness decides whether any hub follows the cluster. While none does, streams that require a leader end,
// and other streams stay open and catch up later. A slow client does not delay other clients, and the data
// buffered for one client is limited by its watch.Limits. The events of all clients are charged to Memory, once
// however many streams share them. When that is used up, streams catch up in turns, and slow ones yield what they hold.
//
// Without a quorum, a watch starts at the revision of any member, as in etcd. It cannot be created
// if no member responds, or if there is a quorum and no hub. If a creation waits longer than the request timeout, its stream ends with
// Unavailable, so that the client tries another endpoint. clientv3 then resumes the stream's other
// watches there, each from its own position. Cancelling only the creation would end that watch for
// the application.
//
// While auth is enabled, a stream sends events only as long as its Guard confirms that the client's
// permissions are up to date.
//
// The lock order is client stream, Hubs, link (the stream to one hub). A link's receiving goroutine holds no
// lock when it calls into a client stream.
package fanout
