# Hosts an assignment or an exam in two shards, behind your ingress controller, which does the encryption.
#
# 1. Push this release's container image to your registry, and put its name into the `image` line.
# 2. Copy the assignment's folder to a ReadWriteMany volume whose claim is named swarmlab-class.
# 3. Replace example.edu everywhere, and put a certificate for both names into the secret swarmlab-class-tls.
# 4. kubectl apply -f class-kubernetes.yaml. `kubectl logs swarmlab-class-1` then shows your page for the first shard.
#
# The shards share the folder, so their marks end up in one gradebook.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: swarmlab-class
spec:
  replicas: 2
  ordinals: { start: 1 }
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: swarmlab-class }
  template:
    metadata:
      labels: { app: swarmlab-class }
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 70
      containers:
        - name: swarmlab
          image: swarmlab
          workingDir: /class
          args: [swarmlab, class, open, --host, --shard, $(SHARD)/2, --proxy, --listen, 0.0.0.0, --url, "https://labs$(SHARD).example.edu"]
          env:
            - name: SHARD
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" }
          # A seat needs namespaces, cgroups and a loop device. Use nodes that run nothing else.
          securityContext: { privileged: true }
          resources:
            requests: { cpu: "2", memory: 6Gi }
          readinessProbe:
            tcpSocket: { port: 7788 }
          volumeMounts:
            - { name: class, mountPath: /class }
            - { name: seats, mountPath: /root }
      volumes:
        - { name: class, persistentVolumeClaim: { claimName: swarmlab-class } }
  # The links and the students' disks.
  volumeClaimTemplates:
    - metadata: { name: seats }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 120Gi }
---
apiVersion: v1
kind: Service
metadata:
  name: swarmlab-class-1
spec:
  selector: { statefulset.kubernetes.io/pod-name: swarmlab-class-1 }
  ports: [{ port: 7788 }]
---
apiVersion: v1
kind: Service
metadata:
  name: swarmlab-class-2
spec:
  selector: { statefulset.kubernetes.io/pod-name: swarmlab-class-2 }
  ports: [{ port: 7788 }]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: swarmlab-class
spec:
  tls:
    - { hosts: [labs1.example.edu, labs2.example.edu], secretName: swarmlab-class-tls }
  rules:
    - host: labs1.example.edu
      http:
        paths:
          - { path: /, pathType: Prefix, backend: { service: { name: swarmlab-class-1, port: { number: 7788 } } } }
    - host: labs2.example.edu
      http:
        paths:
          - { path: /, pathType: Prefix, backend: { service: { name: swarmlab-class-2, port: { number: 7788 } } } }
