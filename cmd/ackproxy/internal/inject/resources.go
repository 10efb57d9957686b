package inject

import (
	"cmp"
	"fmt"
	"math/big"
	"regexp"
	"slices"
)

// noQuantity is the value of an annotation that removes a request or a limit.
const noQuantity = "none"

// minMemoryLimit is the lowest limit in which a sidecar works. A lower one is mostly a unit that is missing or wrong.
const minMemoryLimit = "40Mi"

// quantityForm matches the usual spellings of a Kubernetes quantity.
var quantityForm = regexp.MustCompile(`^([0-9]{1,12}(?:[.][0-9]{1,3})?)(m|k|[MGT]|[KMGT]i)?$`)

// units has the value of each suffix, in thousandths.
var units = map[string]int64{
	"m":  1,
	"":   1e3,
	"k":  1e6,
	"M":  1e9,
	"G":  1e12,
	"T":  1e15,
	"Ki": 1e3 << 10,
	"Mi": 1e3 << 20,
	"Gi": 1e3 << 30,
	"Ti": 1e3 << 40,
}

// resourceNames are the resources that have the annotations NAME-request and NAME-limit.
var resourceNames = []string{"cpu", "memory"}

// parseMilliQuantity returns the value of a quantity, or nil if the text is none.
func parseMilliQuantity(quantity string) *big.Rat {
	parts := quantityForm.FindStringSubmatch(quantity)
	if parts == nil {
		return nil
	}
	value, _ := new(big.Rat).SetString(parts[1])
	return value.Mul(value, big.NewRat(units[parts[2]], 1))
}

// quantityExceeds reports whether both texts are quantities, and the first is greater.
func quantityExceeds(a, b string) bool {
	first := parseMilliQuantity(a)
	second := parseMilliQuantity(b)
	return first != nil && second != nil && first.Cmp(second) > 0
}

// parseMebibytes returns a quantity in whole MiB.
func parseMebibytes(quantity string) (n int64, ok bool) {
	value := parseMilliQuantity(quantity)
	if value == nil {
		return 0, false
	}
	exact, _ := value.Quo(value, big.NewRat(units["Mi"], 1)).Float64()
	return int64(exact), true
}

// resourceQuantity returns a request or a limit of a container or a pod, or "".
func resourceQuantity(of object, section, name string) string {
	return stringField(childObject(childObject(of, "resources"), section), name)
}

// hasPodLevelResource reports whether the pod as a whole has a request or a limit.
func (p *pod) hasPodLevelResource(name string) bool {
	return resourceQuantity(p.spec, "requests", name) != "" || resourceQuantity(p.spec, "limits", name) != ""
}

// setResources applies the annotations for requests and limits. Kubernetes refuses a container that does not fit in the
// resources of its pod, so the sidecar shares those. It also refuses a request above its limit, so the one without an
// annotation follows the other.
func (p *pod) setResources() {
	for _, name := range resourceNames {
		request := p.ackproxyAnnotation(name + "-request")
		limit := p.ackproxyAnnotation(name + "-limit")
		if p.hasPodLevelResource(name) {
			request = cmp.Or(request, noQuantity)
			if resourceQuantity(p.spec, "limits", name) != "" {
				limit = cmp.Or(limit, noQuantity)
			}
		}

		if request == "" && quantityExceeds(resourceQuantity(p.sidecar, "requests", name), limit) {
			request = limit
		}
		if limit == "" && quantityExceeds(request, resourceQuantity(p.sidecar, "limits", name)) {
			limit = request
		}

		p.setResource("limits", name, limit)
		if request == noQuantity && resourceQuantity(p.sidecar, "limits", name) != "" {
			request = "0" // Kubernetes would raise a missing request to the limit
		}
		p.setResource("requests", name, request)
	}
}

// losesGuaranteedQoS reports whether only the sidecar keeps the pod from the class Guaranteed.
func (p *pod) losesGuaranteedQoS() bool {
	burstable := func(c object) bool {
		return slices.ContainsFunc(resourceNames, func(name string) bool {
			limit := resourceQuantity(c, "limits", name)
			return limit == "" || quantityExceeds(limit, resourceQuantity(c, "requests", name))
		})
	}
	others := slices.DeleteFunc(append(objectList(p.spec["initContainers"]), p.containers...), func(c object) bool {
		return stringField(c, "name") == "ackproxy"
	})
	return burstable(p.sidecar) && !slices.ContainsFunc(others, burstable)
}

func (p *pod) setResource(section, name, quantity string) {
	switch quantity {
	case "":
	case noQuantity:
		delete(childObject(childObject(p.sidecar, "resources"), section), name)
	default:
		ensureChild(ensureChild(p.sidecar, "resources"), section)[name] = quantity
	}
}

// checkResources refuses annotations with which the sidecar could not run. Its texts are the same as in the chart.
func (p *pod) checkResources() error {
	for _, name := range resourceNames {
		for _, key := range []string{name + "-request", name + "-limit"} {
			if value := p.ackproxyAnnotation(key); value != "" && value != noQuantity &&
				!quantityForm.MatchString(value) {
				return fmt.Errorf(
					"ackproxy.io/%s must be a quantity, such as 100m for cpu or 128Mi for memory, or none", key)
			}
		}

		if quantityExceeds(p.ackproxyAnnotation(name+"-request"), p.ackproxyAnnotation(name+"-limit")) {
			return fmt.Errorf(
				"ackproxy.io/%[1]s-request is above ackproxy.io/%[1]s-limit. Lower the request, or raise the limit",
				name)
		}
	}

	if quantityExceeds(minMemoryLimit, p.ackproxyAnnotation("memory-limit")) {
		return fmt.Errorf(
			"ackproxy.io/memory-limit is below %s, which the sidecar needs. Write it with its unit, as in 128Mi",
			minMemoryLimit)
	}
	return nil
}
