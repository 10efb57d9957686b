// Package celtest runs the admission policies of the chart ackproxy-inject in the admission plugins of Kubernetes,
// without a cluster. It is a module of its own, so that the product does not depend on Kubernetes.
package celtest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os/exec"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/admission/initializer"
	"k8s.io/apiserver/pkg/admission/plugin/policy/mutating"
	"k8s.io/apiserver/pkg/admission/plugin/policy/validating"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizerfactory"
	"k8s.io/apiserver/pkg/util/compatibility"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/apiserver/pkg/warning"
	"k8s.io/client-go/discovery"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/openapi"
	"k8s.io/client-go/openapi/openapitest"
)

const root = "../.."

// The namespaces. Pods in labelled get the sidecar without a label of their own.
const plain, labelled = "default", "all"

// run runs a command in the root of the repository.
func run(stdin string, args ...string) (stdout, stderr string, err error) {
	var out, errs bytes.Buffer
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = root
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &out
	cmd.Stderr = &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

// documents returns the documents of a manifest as JSON.
func documents(t *testing.T, manifest string) (all [][]byte) {
	t.Helper()
	decoder := yaml.NewYAMLToJSONDecoder(strings.NewReader(manifest))
	for {
		var document runtime.RawExtension
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return all
		case err != nil:
			t.Fatal(err)
		case document.Raw != nil:
			all = append(all, document.Raw)
		}
	}
}

// chart returns the objects of the chart, with the defaults that an API server gives to policies.
func chart(t *testing.T, flags ...string) (objects []runtime.Object) {
	t.Helper()
	command := []string{".ci/tool", "helm", "template", "inject", "helm/ackproxy-inject", "--kube-version", "1.37.0"}
	manifest, stderr, err := run("", append(command, flags...)...)
	if err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	for _, document := range documents(t, manifest) {
		object, _, err := scheme.Codecs.UniversalDeserializer().Decode(document, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		switch o := object.(type) {
		case *admissionv1.MutatingAdmissionPolicy:
			setDefaults(o.Spec.MatchConstraints)
		case *admissionv1.MutatingAdmissionPolicyBinding:
			setDefaults(o.Spec.MatchResources)
		case *admissionv1.ValidatingAdmissionPolicy:
			setDefaults(o.Spec.MatchConstraints)
		case *admissionv1.ValidatingAdmissionPolicyBinding:
			setDefaults(o.Spec.MatchResources)
		}
		objects = append(objects, object)
	}
	return objects
}

func setDefaults(m *admissionv1.MatchResources) {
	if m.NamespaceSelector == nil {
		m.NamespaceSelector = &metav1.LabelSelector{}
	}
	if m.ObjectSelector == nil {
		m.ObjectSelector = &metav1.LabelSelector{}
	}
	if m.MatchPolicy == nil {
		m.MatchPolicy = new(admissionv1.Equivalent)
	}
}

// client is a fake client that has the OpenAPI schemas, without which the mutating plugin refuses every pod.
type client struct{ *fake.Clientset }

func (c client) Discovery() discovery.DiscoveryInterfaces { return schemas{c.Clientset.Discovery()} }

type schemas struct{ discovery.DiscoveryInterfaces }

func (schemas) OpenAPIV3() openapi.Client { return openapitest.NewEmbeddedFileClient() }

// server is the part of an API server that applies admission policies.
type server struct {
	mutating   *mutating.Plugin
	validating *validating.Plugin
}

// install starts a server with the chart. flags are for helm.
func install(t *testing.T, flags ...string) *server {
	t.Helper()
	objects := chart(t, flags...)
	for name, inject := range map[string]string{plain: "", labelled: "true"} {
		labels := map[string]string{corev1.LabelMetadataName: name}
		if inject != "" {
			labels["ackproxy.io/inject"] = inject
		}
		objects = append(objects, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: labels}})
	}
	c := client{fake.NewSimpleClientset(objects...)}
	factory := informers.NewSharedInformerFactory(c, 0)
	setUp := initializer.New(c, dynamicfake.NewSimpleDynamicClient(scheme.Scheme), factory, authorizerfactory.NewAlwaysAllowAuthorizer(),
		feature.DefaultFeatureGate, compatibility.DefaultBuildEffectiveVersion(), t.Context().Done(), meta.NewDefaultRESTMapper(nil))

	var s server
	var mutatingErr, validatingErr error
	s.mutating, mutatingErr = mutating.NewPlugin(nil)
	s.validating, validatingErr = validating.NewPlugin(nil)
	if err := errors.Join(mutatingErr, validatingErr); err != nil {
		t.Fatal(err)
	}
	setUp.Initialize(s.mutating)
	setUp.Initialize(s.validating)
	if err := errors.Join(s.mutating.ValidateInitialization(), s.validating.ValidateInitialization()); err != nil {
		t.Fatal(err)
	}
	factory.Start(t.Context().Done())
	for !s.mutating.WaitForReady() || !s.validating.WaitForReady() {
		t.Log("the policies are not compiled yet")
	}
	return &s
}

type warnings []string

func (w *warnings) AddWarning(_, text string) { *w = append(*w, text) }

// create changes a pod as the policies do. It returns their warnings, and their refusal.
func (s *server) create(pod *corev1.Pod, namespace string) (warnings, error) {
	var warned warnings
	ctx := warning.WithWarningRecorder(context.Background(), &warned)
	pod.Namespace = namespace
	v1 := corev1.SchemeGroupVersion
	request := admission.NewAttributesRecord(pod, nil, v1.WithKind("Pod"), namespace, pod.Name, v1.WithResource("pods"), "",
		admission.Create, &metav1.CreateOptions{}, true, &user.DefaultInfo{})
	interfaces := admission.NewObjectInterfacesFromScheme(scheme.Scheme)
	if err := s.mutating.Admit(ctx, request, interfaces); err != nil {
		return nil, err
	}
	err := s.validating.Validate(ctx, request, interfaces)
	return warned, err
}
