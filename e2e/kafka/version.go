package kafka

import "github.com/ackproxy/ackproxy/internal/util/release"

// AtLeast compares the major and minor numbers of two versions such as 4.2.0.
func AtLeast(version, minimum string) bool {
	return release.Parse(version).Compare(release.Parse(minimum)) >= 0
}
