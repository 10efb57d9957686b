// Package admission decides whether a client is served, before a broker is dialled for it. [Controller.Admit] has the
// steps: PROXY header, limits on connections, TLS handshake, server name.
//
// It owns the counts behind the limits. It reads from a client's socket only until the handshake is over, and leaves no
// buffer or wrapper on it, so that an event loop can take it. It knows nothing of the cluster, and logs nothing.
//
// A new limit needs a field in [Limits], proxy.ConnectionLimits and the program's config.Limits, a case in
// connectionLimiter.acquirePermit, and an error in [RefusalLabels]. "make docs" and TestExportedNames name the rest.
package admission
