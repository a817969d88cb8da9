# Pods without a lasting volume, each with a fresh key. They wait for the Secret `warren`, whose entry `invitation` is
# the output of `warren invite --ephemeral`. The settings that they share with nodes.yaml are explained there.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: warren-worker
  labels: {app.kubernetes.io/name: warren}
spec:
  # There is no `replicas`, so that `kubectl apply` does not undo `kubectl scale`. A new Deployment has one pod.
  strategy:
    # An old pod stops only when a new one has the room's key and history.
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app.kubernetes.io/name: warren, app.kubernetes.io/component: worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: warren, app.kubernetes.io/component: worker}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: warren, app.kubernetes.io/component: worker}
      containers:
        - name: warren
          image: warren:latest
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
            - --room-file=/etc/warren-secret/invitation
            - --listen=/ip4/0.0.0.0/udp/4001/quic-v1
            - --listen=/ip4/0.0.0.0/tcp/4001
            - --bootstrap=/dns4/warren-0.warren.$(NAMESPACE).svc.cluster.local/udp/4001/quic-v1
            - --bootstrap=/dns4/warren.$(NAMESPACE).svc.cluster.local/udp/4001/quic-v1
            - --metrics=0.0.0.0:9464
          ports:
            - {name: quic, containerPort: 4001, protocol: UDP}
            - {name: tcp, containerPort: 4001, protocol: TCP}
            - {name: metrics, containerPort: 9464, protocol: TCP}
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
            - {name: secret, mountPath: /etc/warren-secret, readOnly: true}
      volumes:
        - name: config
          configMap: {name: warren}
        - name: secret
          secret: {secretName: warren, defaultMode: 0440}
        - name: state
          emptyDir: {}
