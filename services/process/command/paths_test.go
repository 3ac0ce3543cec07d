package command_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/process/command"
)

func TestLooksLikeURL(t *testing.T) {
	for _, url := range []string{
		"s3:/b/x", "S3:/b", "s3:b/x", "s3//b/x", "s3;//b", `s3:\\b\x`, "s3::/b", " s3:/b", `"s3:/b"`, "s3 ://b", ":/b",
		"gs:/b", "file:/x", "file:x", "https:/host/b", "https//host", "nfs-1:/export", "me@host:backup", "minio:9000/b",
		"10.0.0.12:2379", "arn:aws:s3:::b", "b.s3.amazonaws.com/x", "b/x?endpoint=localhost",
		"r2:b/x", "b2:b", "sftp:host", "minio:b/x", "me@host:", "me@host:22/backup",
	} {
		require.True(t, command.LooksLikeURL(url), url)
	}
	for _, path := range []string{
		"backup", "s3", "s3/b", "./s3:/b", "/mnt/s3:/b", "../b", "a//b", "prod:daily", "backup-2026-01-31T14:05:00/x",
		"files", "example.com", "me@host", "etcd@2026-01-31T14:05:00+00:00.db", "daily@node1-14:05",
	} {
		require.False(t, command.LooksLikeURL(path), path)
	}
}
