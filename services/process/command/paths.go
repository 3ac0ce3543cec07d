package command

import (
	"os"
	"regexp"
	"strings"
)

// urlForms is a regular expression for the ways in which a URL or another remote location is written or mistyped.
var urlForms = `(?i)^[\s"']*(` + strings.Join([]string{
	`[a-z][a-z0-9+._-]*\s*[:;]+[/\\]`,                     // s3:/bucket, s3;//bucket, host:/path
	`(s3[an]?|gs|gcs|az|azblob|oss|file|https?)(\s*:|//)`, // s3:bucket, s3//bucket
	`(r2|b2|cos|minio|swift|azure|wasbs?|abfss?|hdfs|nfs|smb|s?ftp|ssh|rclone):`,
	`arn:aws`,
	`:/`,
	`[\w.-]+@[\w.-]+:(\D|\d+/|$)`, // user@host:path, but not name@14:05
	`(localhost|[\w-]+(\.[\w-]+)+|[a-z-]+):\d{4,5}(/|$)`, // host:port
	`[\w.-]*\.(amazonaws|googleapis)\.com(/|$)`,
	`.*[?&](endpoint|region|use_path_style|credentials)=`,
}, "|") + `)`

// LooksLikeURL reports whether a path was probably meant as a URL. A path that starts with / or ./ never is.
func LooksLikeURL(path string) bool {
	if strings.HasPrefix(path, "/") || strings.HasPrefix(path, "./") {
		return false
	}
	return regexp.MustCompile(urlForms).MatchString(path) // compiled here, because few commands need it
}

// checkPaths returns an error if the command would create a file or directory whose path looks like a URL.
func (c *call) checkPaths() error {
	for _, s := range c.given {
		if LocalPath.of(s.flag) == nil {
			continue
		}
		if _, err := os.Stat(s.value); err != nil && LooksLikeURL(s.value) {
			return BadInput("--%s looks like a URL, but must be a local path; start the path with ./ if it is one",
				s.flag.Name)
		}
	}
	return nil
}
