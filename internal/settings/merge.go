package settings

// resolveMergeKeys replaces each merge key below n with the keys that it brings. A mapping's own keys win, and then
// the earlier source's keys. A merge key whose value is no mapping stays, and is reported.
func resolveMergeKeys(n *node, keyPathLength int) {
	for _, item := range n.items {
		resolveMergeKeys(item, keyPathLength)
	}

	var own, brought []pair
	for _, p := range n.pairs {
		if p.value.mergeSource == nil {
			resolveMergeKeys(p.value, keyPathLength+len(p.name))
			own = append(own, p)
			continue
		}

		pairs, ok := pairsToMerge(convertYAMLNode(p.value.mergeSource, keyPathLength), keyPathLength)
		if !ok {
			p.value.problem = "only mappings can be merged"
			p.value.hint = "write the alias of a mapping"
			own = append(own, p)
		}
		brought = append(brought, pairs...)
	}

	isSet := map[string]bool{}
	for _, p := range own {
		isSet[p.name] = true
	}
	for _, p := range brought {
		if !isSet[p.name] {
			own = append(own, p)
		}
		isSet[p.name] = true
	}
	n.pairs = own
}

// pairsToMerge returns the keys of a mapping, or of a list of mappings.
func pairsToMerge(source *node, keyPathLength int) (pairs []pair, ok bool) {
	resolveMergeKeys(source, keyPathLength)
	mappings := []*node{source}
	if source.kind == kindList {
		mappings = source.items
	}

	for _, mapping := range mappings {
		if mapping.kind != kindMapping {
			return nil, false
		}
		pairs = append(pairs, mapping.pairs...)
	}
	return pairs, true
}
