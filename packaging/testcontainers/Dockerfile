# The image with a shell, for Testcontainers and for Compose files that were written for other images.
# Those replace the command of the image, so it has the scripts of the images of Apache Kafka, Confluent
# and Bitnami. `make image` gives the two stages shell and millrace.
FROM scratch
COPY --from=millrace /out/millrace /out/licenses.txt /
COPY --from=shell / /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin MILLRACE_CONTAINER=true
USER 65532:65532
WORKDIR /tmp
EXPOSE 9092 9093
STOPSIGNAL SIGTERM
CMD ["/etc/kafka/docker/run"]
