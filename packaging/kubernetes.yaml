# One Prism server, and a worker on every node. Build the repository's Dockerfile and make the image available to your nodes.
#
#   kubectl apply -f packaging/kubernetes.yaml
#   kubectl -n prism wait --for=condition=Ready pod/server-0 --timeout=5m
#   kubectl -n prism exec server-0 -- prismctl server join-token --uses 1000 --expires-in 30d |
#       kubectl -n prism create secret generic join --from-file=token=/dev/stdin
#   kubectl -n prism exec server-0 -- prismctl node cordon server-0
#
# Cordon the server because a worker already offers that machine's capacity.
# To run workloads on the nodes' Docker engines, add kubernetes-docker.yaml.
#
# Sandboxes see the pod's /proc, so `ps` and `pkill` do not work in them. To fix this on Kubernetes 1.33 and later, set
# `hostUsers: false` on the pod and `procMount: Unmasked` in the container's securityContext.
# Put settings in `args` or `env`. A mounted /etc/prism/prism.toml must set api = "0.0.0.0:8008" and serf = "0.0.0.0:4200".
# Workers wait for the secret and use it once. Nodes added after the token expires need a new token.
apiVersion: v1
kind: Namespace
metadata:
  name: prism
  labels:
    # The stricter standards forbid the unconfined profiles that sandboxes need. No pod here is privileged.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: v1
kind: Service
metadata:
  name: server
  namespace: prism
spec:
  clusterIP: None
  # The server must resolve its own name before it is ready.
  publishNotReadyAddresses: true
  selector: {app: prism-server, statefulset.kubernetes.io/pod-name: server-0}
  ports:
    - {name: api, port: 8008}
    - {name: join, port: 4200}
    - {name: proxy, port: 4210}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: server
  namespace: prism
spec:
  serviceName: server
  # Do not scale this. To add servers, see docs/how-to/high-availability.md.
  replicas: 1
  selector:
    matchLabels: {app: prism-server}
  template:
    metadata:
      labels: {app: prism-server}
    spec:
      terminationGracePeriodSeconds: 60
      containers:
        - name: prismd
          image: prism
          imagePullPolicy: IfNotPresent
          command:
            - sh
            - -c
            - |
              [ "$POD" = server-0 ] || { echo "error: $POD would create a separate cluster; scale to 1 replica and see docs/how-to/high-availability.md" >&2; exit 2; }
              exec sh /usr/share/prism/container-entrypoint "$@"
            - sh
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          args:
            - --bootstrap
            - --advertise=server-0.server.prism.svc
          ports:
            - containerPort: 8008
            - containerPort: 4200
            - containerPort: 4210
          readinessProbe:
            httpGet: {path: /health, port: 8008, scheme: HTTPS}
          securityContext:
            # Default seccomp and AppArmor profiles block namespace creation, and CRI-O drops SETFCAP.
            seccompProfile: {type: Unconfined}
            appArmorProfile: {type: Unconfined}
            capabilities: {add: [SETFCAP]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/prism}
            - {name: tun, mountPath: /dev/net/tun}
      volumes:
        # Work that sets `network` or `publish` needs this device.
        - name: tun
          hostPath: {path: /dev/net/tun, type: CharDevice}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: worker
  namespace: prism
spec:
  selector:
    matchLabels: {app: prism-worker}
  template:
    metadata:
      labels: {app: prism-worker}
    spec:
      terminationGracePeriodSeconds: 60
      containers:
        - name: prismd
          image: prism
          imagePullPolicy: IfNotPresent
          # Prism node names must be unique, without dots and at most 63 characters. Kubernetes allows dots and 253.
          command:
            - sh
            - -c
            - |
              name=$(echo "$NODE" | tr . -)
              [ ${#name} -le 63 ] || name=$(echo "$name" | cut -c 1-54)-$(echo "$NODE" | sha256sum | cut -c 1-8)
              [ "$name" != server-0 ] || name=server-0-worker
              exec sh /usr/share/prism/container-entrypoint --name="$name" "$@"
            - sh
          env:
            - {name: PRISM_ROLE, value: worker}
            - {name: PRISM_JOIN, value: 'server-0.server.prism.svc:4200'}
            - {name: PRISM_TOKEN_FILE, value: /token/token}
            - name: NODE
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          securityContext:
            seccompProfile: {type: Unconfined}
            appArmorProfile: {type: Unconfined}
            capabilities: {add: [SETFCAP]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/prism}
            - {name: tun, mountPath: /dev/net/tun}
            - {name: token, mountPath: /token, readOnly: true}
      volumes:
        # Keep the worker's data and identity across pod restarts.
        - name: data
          hostPath: {path: /var/lib/prism, type: DirectoryOrCreate}
        - name: token
          secret: {secretName: join}
        # Work that sets `network` or `publish` needs this device.
        - name: tun
          hostPath: {path: /dev/net/tun, type: CharDevice}
