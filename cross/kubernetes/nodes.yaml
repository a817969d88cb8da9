# The service names all pods, including those of workers.yaml, so a new pod finds the room while any member runs.
apiVersion: v1
kind: Service
metadata:
  name: warren
  labels: {app.kubernetes.io/name: warren}
spec:
  clusterIP: None
  # A node that starts has to find the others before it is ready itself.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: warren}
  ports:
    - {name: quic, port: 4001, protocol: UDP}
    - {name: tcp, port: 4001, protocol: TCP}
    - {name: metrics, port: 9464, protocol: TCP}
---
# The member with a volume. It keeps the room's key and history while no other pod runs.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: warren
  labels: {app.kubernetes.io/name: warren}
spec:
  serviceName: warren
  replicas: 1
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: warren}
  template:
    metadata:
      labels: {app.kubernetes.io/name: warren}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise each start would make the key writable for the group, and a node refuses such a key.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: warren}
      containers:
        - name: warren
          image: warren:latest
          # Also for an image that was imported into the cluster and is in no registry.
          imagePullPolicy: IfNotPresent
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          args:
            - run
            - --no-stdin
            - --no-mdns
            - --no-portmap
            - --config=/etc/warren/warren.conf
            - --listen=/ip4/0.0.0.0/udp/4001/quic-v1
            - --listen=/ip4/0.0.0.0/tcp/4001
            - --bootstrap=/dns4/warren-0.warren.$(NAMESPACE).svc.cluster.local/udp/4001/quic-v1
            - --bootstrap=/dns4/warren.$(NAMESPACE).svc.cluster.local/udp/4001/quic-v1
            - --metrics=0.0.0.0:9464
          ports:
            - {name: quic, containerPort: 4001, protocol: UDP}
            - {name: tcp, containerPort: 4001, protocol: TCP}
            - {name: metrics, containerPort: 9464, protocol: TCP}
          # /healthz says that the node's loop answers, and nothing of its peers: so it tells when a node has started,
          # and when it has to start again. /readyz says that the node has met its rooms, or is the first pod.
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 6
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 20
            timeoutSeconds: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 6
          resources:
            requests: {cpu: 10m, memory: 16Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/warren}
            - {name: config, mountPath: /etc/warren, readOnly: true}
      volumes:
        - name: config
          configMap: {name: warren}
  volumeClaimTemplates:
    # The keys and the history. Kubernetes refuses a change of this template in a StatefulSet that exists.
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 16Mi}
---
# If the StatefulSet has several pods, a drain moves one at a time, so that the others have the room's key and history.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: warren
spec:
  maxUnavailable: 1
  # A pod that is not ready must not hold up a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/name: warren}
    # Workers have no budget. One that waits for its Secret, for warren-0 or for a machine would use it up for good.
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: NotIn, values: [worker]}
