# A Prism server, and a worker on every node. The image is that of the repository's Dockerfile, where your nodes find it.
#
#   kubectl apply -f packaging/kubernetes.yaml
#   kubectl -n prism wait --for=condition=Ready pod/server-0 --timeout=5m
#   kubectl -n prism exec server-0 -- prismctl server join-token --uses 1000 --expires-in 30d |
#       kubectl -n prism create secret generic join --from-file=token=/dev/stdin
#   kubectl -n prism exec server-0 -- prismctl node cordon server-0
#
# The last keeps work off the server: the worker beside it offers the same machine.
#
# Sandboxes see the processes of their worker's pod, so `ps` and `pkill` do not work in them. From Kubernetes 1.33 on they see only their own with `hostUsers: false` for the pod and
# `procMount: Unmasked` in its securityContext.
# Settings go in `args` or `env`. An /etc/prism/prism.toml takes the place of the image's, and needs its `api` and `serf` ("0.0.0.0:8008", "0.0.0.0:4200").
# The workers wait for the secret. Each joins once; a node that is added after the token has expired needs a new one.
apiVersion: v1
kind: Namespace
metadata:
  name: prism
  labels:
    # What sandboxes are made with is more than the stricter standards let a pod ask for; no pod here is privileged.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: v1
kind: Service
metadata:
  name: server
  namespace: prism
spec:
  clusterIP: None
  # The server is reached at its name before it is ready, by itself.
  publishNotReadyAddresses: true
  selector: {app: prism-server, statefulset.kubernetes.io/pod-name: server-0}
  ports:
    - {name: api, port: 8008}
    - {name: join, port: 4200}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: server
  namespace: prism
spec:
  serviceName: server
  # Further servers join in another way: docs/guides/servers.md.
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
              [ "$POD" = server-0 ] || { echo "error: $POD would begin a cluster of its own: scale to 1 replica, and see docs/guides/servers.md" >&2; exit 2; }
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
          readinessProbe:
            httpGet: {path: /health, port: 8008, scheme: HTTPS}
          securityContext:
            # The filter and the profile of most engines forbid the namespaces that sandboxes are made of; CRI-O leaves out the capability.
            seccompProfile: {type: Unconfined}
            appArmorProfile: {type: Unconfined}
            capabilities: {add: [SETFCAP]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/prism}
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
          # A node's name may have dots and 253 letters; a machine's name here has no dots, and 63, and is not the server's.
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
            - {name: token, mountPath: /token, readOnly: true}
      volumes:
        # Stays with the node, as does who it is.
        - name: data
          hostPath: {path: /var/lib/prism, type: DirectoryOrCreate}
        - name: token
          secret: {secretName: join}
