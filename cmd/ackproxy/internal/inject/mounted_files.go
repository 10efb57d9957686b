package inject

import (
	"regexp"
	"slices"
	"strings"
)

// mountedFileWarnings names the mounted files that have the sidecar's brokers. The admission policy cannot see them.
func (p *pod) mountedFileWarnings() []string {
	// In a comment, or as the default in ${VARIABLE:kafka:9092}, the address has no effect.
	unused := regexp.MustCompile(`(?m)^\s*#.*|\$\{` + regexp.QuoteMeta(p.variable) + `:[^}]*\}`)
	var files []string
	for _, c := range p.containers {
		overridesSpringFiles := p.variable == springVariable || p.redirectsSpring(c) || p.environment(c)[springVariable].value == "$("+p.variable+")"
		for _, mount := range objects(c["volumeMounts"]) {
			volume := last(named(p.spec["volumes"], text(mount, "name")))
			for key, content := range p.volumeFiles(volume) {
				if key == p.variable || overridesSpringFiles && strings.HasPrefix(key, "application") {
					continue
				}
				if namesAny(unused.ReplaceAllString(content, ""), p.others.brokers) {
					files = append(files, key+" of the volume "+text(volume, "name"))
				}
			}
		}
	}
	if files == nil {
		return nil
	}
	return []string{"the address of Kafka is also in " + nameList(files) + ", so the application may bypass the sidecar. Let it read " + p.variable + " instead, or set ackproxy.io/hosts"}
}

// volumeFiles returns what a volume takes from the ConfigMaps and Secrets of the manifest, by key.
func (p *pod) volumeFiles(volume object) map[string]string {
	files := map[string]string{}
	for _, source := range append(objects(child(volume, "projected")["sources"]), volume) {
		configMap := child(source, "configMap")
		secret := child(source, "secret")
		items := slices.Concat(objects(configMap["items"]), objects(secret["items"]))
		if name := text(secret, "secretName"); name != "" {
			secret = object{"name": name}
		}
		data, _ := p.data(configMap, secret)
		for key, content := range data {
			if len(items) == 0 || slices.ContainsFunc(items, func(item object) bool { return text(item, "key") == key }) {
				files[key] = content
			}
		}
	}
	return files
}
