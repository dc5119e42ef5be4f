# The image of the broker: docker build -t millrace .
# `make image` builds it without a Docker engine. There the stage `build` is a folder with the files
# that make has built.
FROM golang:1.27 AS build
WORKDIR /src
COPY . .
RUN make build licenses OUT=/out && mv bin/millrace /out/ && packaging/layout.sh /out

FROM scratch
COPY --from=build /out/millrace /out/licenses.txt /
COPY --from=build /out/system /
COPY --from=build --chown=65532:0 /out/volumes /
ENV PATH=/usr/bin MILLRACE_CONTAINER=true
USER 65532:65532
WORKDIR /tmp
VOLUME /var/lib/millrace
EXPOSE 8081 9092 9644
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=4s --start-period=30s CMD ["/millrace", "healthcheck"]
ENTRYPOINT ["/millrace"]
CMD ["server"]
