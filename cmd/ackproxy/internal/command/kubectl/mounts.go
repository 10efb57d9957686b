package kubectl

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
)

// checkOperatorMounts names a Secret or ConfigMap that the operator's pod lacks. Its volumes are optional, because a pod
// that waits for a volume does not say so in its status.
func checkOperatorMounts() error {
	if secret := os.Getenv("KUBECTL_ACKPROXY_SECRET"); secret != "" {
		if _, err := os.Stat(os.Getenv("ACKPROXY_KAFKA_CLIENT_PROPERTIES")); err != nil {
			return fmt.Errorf("the Secret %s is missing, or has no key client.properties "+
				"(create it, with the credentials of a user that has the operator role)", secret)
		}
	}

	var objectsByFile map[string]string
	_ = json.Unmarshal([]byte(os.Getenv("KUBECTL_ACKPROXY_MOUNTS")), &objectsByFile) // most pods lack the variable
	for _, file := range slices.Sorted(maps.Keys(objectsByFile)) {
		if _, err := os.Stat(file); err != nil {
			return fmt.Errorf("the %s is missing, or has no key %s (create it, or correct the chart's operator values)",
				objectsByFile[file], path.Base(file))
		}
	}
	return nil
}
