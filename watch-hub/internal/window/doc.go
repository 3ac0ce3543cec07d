// Package window tracks a consumer's position in the change feed, detects gaps, and keeps the most
// recent changes up to a size limit. watch-hub/DESIGN.md describes the full contract between
// client, proxy, hub and node.
//
// A Follower receives messages in any order and from any publisher, and returns accepted intervals
// that contain each revision once, in order and complete. Need reports missing revisions. The
// caller decides how and when to fetch them, and passes the result to Receive like any other
// message.
//
// A Window holds the accepted revisions above Base and evicts the oldest when it exceeds its limit. It never
// contains a gap.
//
// Neither type uses a clock, goroutines or the network, and neither is safe for concurrent use.
// Revisions are shared with the messages that carried them and must not be modified.
package window
