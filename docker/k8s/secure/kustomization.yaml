# Secures the nodes of starling.yaml with TLS and login. `docker/k8s/apply` applies this overlay
# by default, and creates the Secret that it mounts. To print the manifests:
#
#   kubectl kustomize --load-restrictor LoadRestrictionsNone docker/k8s/secure
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../starling.yaml]
patches:
  - target: {kind: StatefulSet}
    patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: each}
      spec:
        template:
          spec:
            containers:
              - name: starling
                args: [serve]
                env:
                  - name: STARLING_SECURITY__SECRET_FILE
                    value: /etc/starling/secret
                  - name: NAMESPACE
                    valueFrom:
                      fieldRef: {fieldPath: metadata.namespace}
                  # The certificate also names the pod's address, its host names and "starling".
                  - name: STARLING_CQL__TLS_NAMES
                    value: starling.$(NAMESPACE).svc,starling.$(NAMESPACE).svc.cluster.local
                # Without subPath, so that a running node sees a rotated secret.
                volumeMounts:
                  - {name: secret, mountPath: /etc/starling, readOnly: true}
            volumes:
              # The file belongs to root and to the pod's fsGroup.
              - name: secret
                secret:
                  secretName: starling-cluster-secret
                  defaultMode: 0440
