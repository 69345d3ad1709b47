# Lets the workers of kubernetes.yaml run `docker` workloads on their node's Docker engine:
#
#   kubectl -n prism patch daemonset worker --patch-file packaging/kubernetes-docker.yaml
#
# The socket gives the worker root access to its node. A pod does not start on a node that lacks the socket.
# Docker resolves volume paths on the node, so mount every directory at its node path, as /var/lib/prism is.
# If Docker recreates its socket (a restart without docker.socket), delete the pod to mount the new one.
spec:
  template:
    spec:
      # HTTP and TCP health checks connect through Docker's bridge.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      containers:
        - name: prismd
          env:
            - {name: PRISM_DOCKER_DRIVER, value: 'true'}
          volumeMounts:
            - {name: docker, mountPath: /var/run/docker.sock}
      volumes:
        - name: docker
          hostPath: {path: /var/run/docker.sock, type: Socket}
