# "make dist" runs this, and sets the variables: GoReleaser reads no commit from a repository without a remote.
# Nothing is published.
version: 2
project_name: ackproxy

snapshot:
  version_template: "{{ .Env.DIST_VERSION }}"
release:
  disable: true
changelog:
  disable: true

before:
  hooks:
    - packaging/prepare.sh {{ .Env.DIST_VERSION }}

# There are three builds, so that NATIVE can skip all but Linux on this processor.
builds:
  - &build
    id: linux-amd64
    targets: [linux_amd64_v1]
    skip: '{{ and (isEnvSet "NATIVE") (ne .Runtime.Goarch "amd64") }}'
    main: ./cmd/ackproxy
    env: [CGO_ENABLED=0]
    flags: [-trimpath, -buildvcs=false]
    ldflags: -s -w -X main.version={{ .Version }} -X main.commit={{ .Env.COMMIT }}
    mod_timestamp: "{{ .Env.BUILT }}"
    hooks:
      post: >-
        go run -C packaging/image -trimpath . -program "{{ .Path }}" -license ../../LICENSE -arch {{ .Arch }}
        -tag {{ .Env.IMAGE }}:{{ .Version }} -commit {{ .Env.COMMIT }} -time {{ .Env.BUILT }}
        -o ../../dist/ackproxy_{{ .Version }}_image_{{ .Arch }}.tar
  - <<: *build
    id: linux-arm64
    targets: [linux_arm64_v8.0]
    skip: '{{ and (isEnvSet "NATIVE") (ne .Runtime.Goarch "arm64") }}'
  - <<: *build
    id: others
    targets: [darwin_amd64_v1, darwin_arm64_v8.0, windows_amd64_v1, windows_arm64_v8.0]
    skip: '{{ isEnvSet "NATIVE" }}'
    hooks: {}

archives:
  - format_overrides:
      - {goos: windows, formats: [zip]}
    files:
      - LICENSE
      - README.md
      - CHANGELOG.md
      - config.example.yaml
      - helm/post-renderer/plugin.yaml
      - {src: bin/packaging/completions/*, dst: completions, strip_parent: true}

nfpms:
  - formats: [deb, rpm]
    description: Kafka proxy for share groups that sees every acknowledgement
    maintainer: The ackproxy authors
    license: Apache-2.0
    section: net
    recommends: [ca-certificates]
    overrides: # useradd, and kill for the unit
      deb: {dependencies: [passwd, procps]}
      rpm: {dependencies: [/usr/sbin/useradd, util-linux]}
    scripts:
      preinstall: packaging/preinstall.sh
      postinstall: packaging/postinstall.sh
      preremove: packaging/preremove.sh
    umask: 0o022
    contents:
      - {src: ackproxy, dst: /usr/bin/kubectl-ackproxy, type: symlink}
      - {src: packaging/ackproxy.service, dst: /usr/lib/systemd/system/ackproxy.service}
      - {src: packaging/ackproxy.yaml, dst: /etc/ackproxy/ackproxy.yaml, type: config|noreplace}
      - {src: config.example.yaml, dst: /usr/share/doc/ackproxy/config.example.yaml}
      - {src: helm/post-renderer/plugin.yaml, dst: /usr/share/ackproxy/helm/post-renderer/plugin.yaml}
      - {src: LICENSE, dst: /usr/share/doc/ackproxy/copyright}
      - {src: bin/packaging/completions/ackproxy.bash, dst: /usr/share/bash-completion/completions/ackproxy}
      - {src: bin/packaging/completions/ackproxy.fish, dst: /usr/share/fish/vendor_completions.d/ackproxy.fish}
      - {src: bin/packaging/completions/ackproxy.zsh, dst: /usr/share/zsh/vendor-completions/_ackproxy, packager: deb}
      - {src: bin/packaging/completions/ackproxy.zsh, dst: /usr/share/zsh/site-functions/_ackproxy, packager: rpm}

checksum:
  name_template: checksums.txt
  extra_files:
    - glob: bin/packaging/*.tgz
    - glob: dist/*_image_*.tar
