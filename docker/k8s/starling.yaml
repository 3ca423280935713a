# Three nodes on Kubernetes, each with a persistent volume:
#
#   docker/k8s/apply                                           installs them secured; updates them
#   docker/k8s/apply --open                                    installs them without TLS and login
#   kubectl scale statefulset starling-extra --replicas 2      five nodes; --replicas 0: three again
#
# `kubectl apply -f` installs this file too, as an open cluster. Do not use it after `kubectl
# scale`: it returns to the numbers of replicas below, and so stops members.
#
# The Kubernetes cluster must be able to pull the image: see docs/how-to/containers.md. By itself,
# this file makes an open cluster: --insecure declares that any client that can reach the pods is
# trusted. The overlay in secure/ removes that flag. The network policy admits only this namespace.
# A Prometheus in another namespace needs an additional rule for port 7080.
apiVersion: v1
kind: Service
metadata:
  name: starling
  labels: {app: starling}
spec:
  clusterIP: None
  # Nodes must resolve each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app: starling}
  ports:
    - {name: cql, port: 9042}
    - {name: internode, port: 7000}
    - {name: admin, port: 7080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: starling
spec:
  # Preserves a quorum at replication factor 3.
  maxUnavailable: 1
  selector:
    matchLabels: {app: starling}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: starling
spec:
  podSelector:
    matchLabels: {app: starling}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: starling
spec:
  serviceName: starling
  replicas: 3
  # Start all pods at once, because a node cannot become ready without the seeds.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: starling, set: core}
  template:
    metadata:
      labels: {app: starling, set: core}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7080"
    spec:
      # A node does not use the variables that Kubernetes sets for each Service.
      enableServiceLinks: false
      # A node drains its requests and closes its store within ten seconds. It stays a member.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: starling}
      containers:
        - name: starling
          image: starling:latest
          imagePullPolicy: IfNotPresent
          args: [serve, --insecure]
          env:
            - name: STARLING_CLUSTER__SEEDS
              value: starling-0.starling:7000,starling-1.starling:7000,starling-2.starling:7000
            - name: STARLING_LISTEN__ADVERTISE
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            # The names under which browsers may open port 7080, besides the pod's host name.
            - name: STARLING_ADMIN__HOSTS
              value: starling,.svc.cluster.local
            # A pod that has lost its volume takes its old place, and is ready once it has its rows.
            - name: STARLING_NODE__ON_EMPTY_DISK
              value: replace
          ports:
            - {name: cql, containerPort: 9042}
            - {name: internode, containerPort: 7000}
            - {name: admin, containerPort: 7080}
          # There is no liveness probe. A node exits by itself on a fatal error. A node that
          # salvages a damaged store does not respond for a while, and must not be killed for that.
          readinessProbe:
            httpGet: {path: /ready, port: admin}
            periodSeconds: 5
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
---
# Extra nodes, added with `kubectl scale`. A pod cannot distinguish a scale-down from a restart. So
# these nodes decommission themselves on every stop, and join as new nodes when they start again. A
# node that fails to leave keeps its rows in its volume, and returns with them when it starts.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: starling-extra
spec:
  serviceName: starling
  replicas: 0
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: starling, set: extra}
  template:
    metadata:
      labels: {app: starling, set: extra}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7080"
    spec:
      enableServiceLinks: false
      # One minute more than node.leave_on_stop.
      terminationGracePeriodSeconds: 3600
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: starling}
      containers:
        - name: starling
          image: starling:latest
          imagePullPolicy: IfNotPresent
          args: [serve, --insecure]
          env:
            - name: STARLING_CLUSTER__SEEDS
              value: starling-0.starling:7000,starling-1.starling:7000,starling-2.starling:7000
            - name: STARLING_LISTEN__ADVERTISE
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: STARLING_ADMIN__HOSTS
              value: starling,.svc.cluster.local
            - name: STARLING_NODE__ON_EMPTY_DISK
              value: replace
            - name: STARLING_NODE__LEAVE_ON_STOP
              value: 59min
          ports:
            - {name: cql, containerPort: 9042}
            - {name: internode, containerPort: 7000}
            - {name: admin, containerPort: 7080}
          readinessProbe:
            httpGet: {path: /ready, port: admin}
            periodSeconds: 5
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
