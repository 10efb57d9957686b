package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const pageAddress = "127.0.0.1:9464"

type settings = map[string]any

// proxy is a sidecar, or a replica of the gateway.
type proxy struct {
	rig       *rig
	name      string
	namespace string // empty for a sidecar
	ip        string
	process   *kafka.Process

	ephemeral     bool
	letterBrokers []string // nil: those of the records
}

func allBrokers() []string { return []string{brokerAddress(1), brokerAddress(2), brokerAddress(3)} }

// configure writes the configuration: an audit topic and dead letters, as in the recipe for Kubernetes, and the rig's policies.
func (p *proxy) configure(listen, upstream settings) error {
	r := p.rig
	listen["bootstrap"] = p.ip + ":19092"
	if r.tls {
		upstream["tls"] = settings{"enabled": true, "ca": r.path("ca.pem")}
	}
	state, drain := settings{"dir": r.path(p.name + ".state")}, settings{}
	if p.ephemeral {
		state["ephemeral"] = true
		drain["grace_period"] = "30s"
	}
	letters := settings{"create": settings{}, "infer": true}
	if p.letterBrokers != nil {
		letters["cluster"] = settings{"bootstrap": p.letterBrokers}
	}
	text, err := json.MarshalIndent(settings{
		"listen":   listen,
		"upstream": upstream,
		"admin":    settings{"listen": p.ip + ":9464"},
		"state":    state,
		"drain":    drain,
		"audit":    settings{"instance": p.name, "sinks": []settings{{"type": "kafka", "topic": auditTopic}}},
		"policies": append(slices.Clip(r.policies), settings{"name": "dlq", "builtin": "dlq", "config": letters}),
	}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(r.path(p.name+".yaml"), text, 0o644)
}

func (p *proxy) start(ctx context.Context) (err error) {
	p.process, err = p.rig.launch(p.rig.installed, p.name, p.namespace, "run", "-c", p.rig.path(p.name+".yaml"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	admin := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	return p.process.Until(ctx, "/readyz of "+p.name, func(context.Context) bool {
		answer, err := admin.Get("http://" + p.ip + ":9464/readyz")
		if err != nil {
			return false
		}
		defer answer.Body.Close()
		return answer.StatusCode == http.StatusOK
	})
}

func (p *proxy) stop() error { return p.process.Stop(time.Minute) }

// launch starts ackproxy, with its output appended to NAME.log.
func (r *rig) launch(program, name, namespace string, args ...string) (*kafka.Process, error) {
	out, err := os.OpenFile(r.path(name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	return kafka.Start(program, args, kafka.ProcessOptions{Output: out, Namespace: namespace})
}

// startSidecar returns the bootstrap address of a new sidecar.
func (r *rig) startSidecar(ctx context.Context, name string, bootstrap []string) (string, error) {
	p := &proxy{rig: r, name: name, ip: fmt.Sprint("127.0.1.", len(r.sidecars)+1)}
	r.sidecars = append(r.sidecars, p)
	if err := p.configure(settings{}, settings{"bootstrap": bootstrap}); err != nil {
		return "", err
	}
	return p.ip + ":19092", p.start(ctx)
}

func (r *rig) startGateway(ctx context.Context) error {
	for n := 1; n <= 2; n++ {
		p := &proxy{rig: r, name: replicaHost(n), namespace: replicaHost(n), ip: replicaAddress(n)}
		r.replicas = append(r.replicas, p)
		listen := settings{"advertise": gatewayName}
		if r.tls {
			listen["tls"] = settings{"cert": r.path("server.pem"), "key": r.path("server.pem")}
		}
		if err := p.configure(listen, settings{"bootstrap": allBrokers()}); err != nil {
			return err
		}
		if err := p.start(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *rig) startPage(context.Context) error {
	_, err := r.launch(r.program, "live", "", "live", "-c", r.path(replicaHost(1)+".yaml"), "--from", "kafka:"+auditTopic, "--admin", pageAddress)
	return err
}
