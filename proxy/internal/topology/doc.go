// Package topology is the map of the cluster: where each broker is dialled, and which address is advertised for it.
// Start with [Topology].
//
// It owns the listeners, the routes from them to brokers, the state file nodes.json, the names of topics, and the
// probes that decide about readiness. It learns from configuration, from its probes, and from the responses that pass
// an [AddressMapper]. It knows no connection of a client: it reaches its user only through the functions in [Config].
package topology
