# Three nodes with their log in Kafka. Copy the image to your registry, put its name into this file, and run:
#
#   dataprism init dataprism --alias dataprism.NAMESPACE.svc --alias localhost \
#     --log 'kafka://kafka:9092/prod?replication.factor=3' --snapshots s3://backups/prod
#   kubectl create secret generic dataprism --from-file dataprism-keys/hosts/dataprism
#   kubectl create secret generic dataprism-variables --from-literal AWS_ACCESS_KEY_ID=… --from-literal AWS_SECRET_ACCESS_KEY=…
#   kubectl apply -f deploy/kubernetes.yaml
#
# To add or remove nodes, scale the stateful set.
apiVersion: v1
kind: Service
metadata:
  name: dataprism
spec:
  selector: {app.kubernetes.io/name: dataprism}
  ports:
    - {name: https, port: 7070}
    - {name: postgres, port: 5433}
---
# Nodes must reach each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: dataprism-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: dataprism}
  ports:
    - {name: cluster, port: 7701}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dataprism
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: dataprism}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dataprism
spec:
  replicas: 3
  serviceName: dataprism-nodes
  podManagementPolicy: Parallel
  # An upgrade gives each node time to take its share of the work.
  minReadySeconds: 30
  selector:
    matchLabels: {app.kubernetes.io/name: dataprism}
  template:
    metadata:
      labels: {app.kubernetes.io/name: dataprism}
    spec:
      automountServiceAccountToken: false
      # They would set variables that begin with DATAPRISM_.
      enableServiceLinks: false
      # A node that is asked to stop first hands over its work.
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 7070
        runAsGroup: 7070
        fsGroup: 7070
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: dataprism}
      containers:
        - name: node
          image: dataprism:latest
          imagePullPolicy: IfNotPresent
          args: [node, --config, /etc/dataprism/dataprism.yaml, --name, $(POD), --advertise, "$(POD).dataprism-nodes:7701"]
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          # For the bucket's keys, and the DATAPRISM_SECRET_… of connectors.
          envFrom:
            - secretRef: {name: dataprism-variables, optional: true}
          ports:
            - {name: https, containerPort: 7070}
            - {name: postgres, containerPort: 5433}
            - {name: cluster, containerPort: 7701}
          # A node sizes its workers and its memory by these limits.
          resources:
            requests: {cpu: "2", memory: 4Gi}
            limits: {cpu: "2", memory: 4Gi}
          startupProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/dataprism}
            - {name: keys, mountPath: /etc/dataprism, readOnly: true}
            - {name: temporary, mountPath: /tmp}
      volumes:
        - name: keys
          secret: {secretName: dataprism, defaultMode: 288} # 0440
        - name: temporary
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
