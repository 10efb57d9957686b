package letter

import (
	"fmt"
	"slices"
)

// ParseProfile is the reverse of [Profile.String].
//
// Deprecated: Use the constants. dlq.Parse reads the profile of a configuration.
func ParseProfile(name string) (Profile, error) {
	i := slices.Index(profileNames[:], name)
	if i < 0 {
		return 0, fmt.Errorf("there is no header profile %q", name)
	}
	return Profile(i), nil
}
