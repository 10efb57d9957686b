package wire

import (
	"fmt"

	"github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// ClientToProto translates a client and the known brokers.
func ClientToProto(c *policy.Client, nodes []policy.Node) *policyv1.EndpointsRequest {
	m := &policyv1.EndpointsRequest{
		Connection: connToProto(c.Conn),
		Principal:  principalToProto(c.Principal),
		Software:   toValidUTF8(c.Software),
	}
	if c.ClientID != "" {
		m.ClientId = nullableStringToProto([]byte(c.ClientID))
	}

	for _, n := range nodes {
		m.Nodes = append(m.Nodes, &policyv1.Node{
			Id:       n.ID,
			Host:     toValidUTF8(n.Host),
			Port:     n.Port,
			Upstream: toValidUTF8(n.Upstream),
		})
	}
	return m
}

// ClientFromProto is the inverse of ClientToProto.
func ClientFromProto(m *policyv1.EndpointsRequest) (*policy.Client, []policy.Node) {
	c := &policy.Client{
		Conn:      connFromProto(m.GetConnection()),
		Principal: principalFromProto(m.GetPrincipal()),
		ClientID:  m.GetClientId(),
		Software:  m.GetSoftware(),
	}

	var nodes []policy.Node
	for _, n := range m.GetNodes() {
		nodes = append(nodes, policy.Node{
			ID:       n.GetId(),
			Host:     n.GetHost(),
			Port:     n.GetPort(),
			Upstream: n.GetUpstream(),
		})
	}
	return c, nodes
}

// TableToProto translates a table.
func TableToProto(t *policy.Table) *policyv1.EndpointsResponse {
	m := &policyv1.EndpointsResponse{Host: toValidUTF8(t.Host), PortBase: t.PortBase}
	for id, e := range t.Nodes {
		m.Nodes = append(m.Nodes, &policyv1.NodeEndpoint{Id: id, Host: toValidUTF8(e.Host), Port: e.Port})
	}
	return m
}

// TableFromProto is the inverse of TableToProto. It refuses a table that has a broker twice.
func TableFromProto(m *policyv1.EndpointsResponse) (policy.Table, error) {
	t := policy.Table{Host: m.GetHost(), PortBase: m.GetPortBase()}
	for _, e := range m.GetNodes() {
		if t.Nodes == nil {
			t.Nodes = make(map[int32]policy.Endpoint, len(m.GetNodes()))
		}
		if _, twice := t.Nodes[e.GetId()]; twice {
			return policy.Table{}, fmt.Errorf("node %d is in the table twice", e.GetId())
		}
		t.Nodes[e.GetId()] = policy.Endpoint{Host: e.GetHost(), Port: e.GetPort()}
	}
	return t, nil
}
