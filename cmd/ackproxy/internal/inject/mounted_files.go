package inject

import (
	"regexp"
	"slices"
	"strings"
)

// mountedFileWarnings names the mounted files that have the sidecar's brokers. The admission policy cannot see them.
func (p *pod) mountedFileWarnings() []string {
	// In a comment, or as the default in ${VARIABLE:kafka:9092}, the address has no effect.
	unused := regexp.MustCompile(`(?m)^\s*#.*|\$\{` + regexp.QuoteMeta(p.bootstrapVariable) + `:[^}]*\}`)
	var files []string
	for _, c := range p.containers {
		overridesSpringFiles := p.bootstrapVariable == springVariable || p.shouldRedirectSpringBootstrap(c) ||
			p.resolveEnv(c)[springVariable].value == "$("+p.bootstrapVariable+")"
		for _, mount := range objectList(c["volumeMounts"]) {
			volume := lastOrNil(filterByName(p.spec["volumes"], stringField(mount, "name")))
			for key, content := range p.volumeFiles(volume) {
				if key == p.bootstrapVariable || (overridesSpringFiles && strings.HasPrefix(key, "application")) {
					continue
				}
				if mentionsAnyBroker(unused.ReplaceAllString(content, ""), p.others.brokers) {
					files = append(files, key+" of the volume "+stringField(volume, "name"))
				}
			}
		}
	}

	if files == nil {
		return nil
	}

	return []string{"the address of Kafka is also in " + joinSortedNames(files) +
		", so the application may bypass the sidecar. Let it read " + p.bootstrapVariable +
		" instead, or set ackproxy.io/hosts"}
}

// volumeFiles returns what a volume takes from the ConfigMaps and Secrets of the manifest, by key.
func (p *pod) volumeFiles(volume object) map[string]string {
	files := map[string]string{}
	for _, source := range append(objectList(childObject(volume, "projected")["sources"]), volume) {
		configMap := childObject(source, "configMap")
		secret := childObject(source, "secret")
		items := slices.Concat(objectList(configMap["items"]), objectList(secret["items"]))

		if name := stringField(secret, "secretName"); name != "" {
			secret = object{"name": name}
		}

		data, _ := p.referencedData(configMap, secret)
		for key, content := range data {
			if len(items) == 0 || slices.ContainsFunc(items, func(item object) bool {
				return stringField(item, "key") == key
			}) {
				files[key] = content
			}
		}
	}

	return files
}
